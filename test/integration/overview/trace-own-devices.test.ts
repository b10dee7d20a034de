/** Tests what a back end without `$SYS/#` learns from a trace of its own devices. */
import { connectAsync } from "mqtt";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { jangada } from "../cli/in-process.ts";
import { Api } from "../consumers/api.ts";
import { asLocalAdministrator } from "../edges/stage.ts";

const password = "a long password";
let node: TestNode;
let backend: Api;
let id = "";
let secretId = "";
const say = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });

beforeAll(async () => {
  node = await startTestNode();
  const admin = new Api(node.url, asLocalAdministrator(node));
  await admin.add("cmd");
  for (const clientId of ["mine", "theirs", "a/b"]) {
    const properties = { sessionExpiryInterval: 600 };
    const device = await connectAsync(`mqtt://127.0.0.1:${node.mqttPort}`, {
      protocolVersion: 5,
      clientId,
      clean: false,
      properties,
    });
    await device.subscribeAsync(["cmd/all", "$share/pool/cmd/all"], { qos: 1 });
    await device.endAsync();
    await eventually(async () =>
      expect((await admin.do(`GET /session?id=${clientId}`)).connected).toBe(false),
    );
  }
  [id = ""] = await admin.publish("cmd/all", "reboot");
  [secretId = ""] = await admin.publish("secret", "x");
  for (const name of ["owner", "backend"]) await admin.do("POST /access/users", { name, password });
  for (const filter of ["cmd/#", "$clients/mine", "$clients/a%2Fb"])
    await say(`grant backend read '${filter}'`);
  backend = new Api(node.url, { authorization: `Basic ${btoa(`backend:${password}`)}` });
});
afterAll(() => node.close());

it("the back end gets the row of the client that it names, and no other", async () => {
  for (const client of ["mine", "a/b"])
    for (const query of [`id=${id}`, "topic=cmd/all"]) {
      const trace = await backend.do(`GET /trace?${query}&client=${client}`);
      expect(trace.deliveries).toMatchObject([
        { kind: "session", client, state: "pending", reason: "offline" },
      ]);
      expect(JSON.stringify(trace)).not.toMatch(/theirs|pool|consumer|cleanSessions|publisher/);
    }
});

it("the JavaScript client and the command trace with the same permissions", async () => {
  const client = new Jangada(node.url, { user: "backend", password });
  expect(await client.trace("cmd/all", { id, client: "mine" })).toMatchObject({
    deliveries: [{ client: "mine" }],
  });
  await expect(client.trace("cmd/all")).rejects.toMatchObject({ code: "not_authorized" });
  await client.close();
  const login = { JANGADA_URL: node.url, JANGADA_USER: "backend", JANGADA_PASSWORD: password };
  const { out } = await jangada("trace cmd/all --client mine", login);
  expect(out.match(/^ {2}\S.*: \w+ \(.*/gm)).toEqual(["  client mine: pending (offline)"]);
});

it("other clients, other topics and a trace without a client are refused, with the remedy", async () => {
  const refusalOf = async (query: string): Promise<string> => {
    const { status, json } = await backend.ask(`GET /trace?${query}`);
    expect(status).toBe(403);
    return json.detail;
  };
  expect(await refusalOf(`id=${id}`)).toContain("name a client");
  for (const client of ["theirs", "nobody", "%2B", "%23"])
    expect(await refusalOf(`id=${id}&client=${client}`)).toContain("$clients/");
  await refusalOf("topic=secret&client=mine");
  expect(await refusalOf(`id=${secretId}&client=mine`)).not.toContain("secret");
  expect((await new Api(node.url).ask(`GET /trace?id=${id}&client=mine`)).status).toBe(401);
});

it.each(["$clients/mine", "cmd/all"])("a deny rule on %s applies", async (filter) => {
  await say(`deny backend read '${filter}'`);
  const { status, json } = await backend.ask(`GET /trace?id=${id}&client=mine`);
  expect([status, json.detail]).toEqual([403, expect.stringContaining("deny rule")]);
  await say(`deny rm backend read '${filter}'`);
  await backend.do(`GET /trace?id=${id}&client=mine`);
});
