/** Tests `jangada share` and the /shares routes against a real node. */
import mqtt, { type IClientOptions, type MqttClient } from "mqtt";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { jangada, type Said } from "./in-process.ts";

let broker: TestNode;
let password: string;
const audited: unknown[] = [];
const admin = (line: string): Promise<Said> => jangada(line, { JANGADA_DATA_DIR: broker.dataDir });
const linesOf = (name: string, { out }: Said): string[] =>
  out.split("\n").filter((line) => line.startsWith(`$share/${name}/`));
const listed = async (name: string): Promise<string[]> => linesOf(name, await admin("share ls"));

async function worker(
  clientId: string,
  filter: string,
  qos: 0 | 1 = 1,
  options: IClientOptions = {},
): Promise<MqttClient> {
  const url = `mqtt://127.0.0.1:${broker.mqttPort}`;
  const account = { username: "root", password };
  const client = await mqtt.connectAsync(url, { clientId, reconnectPeriod: 0, ...account, ...options });
  onTestFinished(() => client.endAsync(true));
  await client.subscribeAsync(filter, { qos });
  return client;
}

beforeAll(async () => {
  const audit = { ...silentLogger, info: (fields: unknown) => void audited.push(fields) };
  broker = await startTestNode({}, { ...silentLogger, audit });
  password = (await admin("user add root --groups @admins")).out.trim();
});
afterAll(() => broker.close());

it("a name that is set is audited, and listed before anybody subscribes", async () => {
  expect(await admin("share set early --levels 2")).toEqual({
    out: "$share/early/... is now ordered by the first 2 levels (it was unordered)\n",
    notes: "",
  });
  expect(audited.at(-1)).toMatchObject({
    act: "PUT /shares",
    changes: ['set share {"name":"early","order":"topic","levels":2}'],
  });
  expect(await listed("early")).toEqual(["$share/early/...\tordered by the first 2 levels\tno subscribers"]);
  expect((await admin("share set early --order topic")).out).toContain(
    "now ordered by topic (it was ordered by the first 2 levels)",
  );
  await admin("share set early --order none");
  expect(await listed("early")).toEqual([]);
});

it("a name is accepted as it is written in a subscription", async () => {
  expect((await admin("share set '$share/typed' --order topic")).out).toMatch(/^\$share\/typed\/... is now/);
  const { out, notes } = await admin("share set '$share/typed/+/x/#' --order topic");
  expect(out).toBe("$share/typed/... is still ordered by topic\n");
  expect(notes).toContain("applies to all filters of typed, not only to +/x/#");
});

it.each([
  ["/ingest/x --order topic", /give ingest; in a shell, \$share needs single quotes/],
  ["'ingest/x/#' --order topic", /is not a share name.*give ingest$/],
  ["'$share/' --order topic", /is not a share name/],
  [`${"n".repeat(257)} --order topic`, /1 to 256 bytes/],
  ["ingest", /needs --order topic, --order none, --worker USER or --timeout/],
  ["ingest --order none --levels 2", /only with --order topic/],
  ["ingest --levels 0", /--levels/],
])("share set %s is refused with the remedy", async (args, message) => {
  await expect(admin(`share set ${args}`)).rejects.toThrow(message);
});

it("each device's readings go to one worker once the name is ordered", async () => {
  await admin("share set keyed --levels 2");
  const got: string[] = [];
  const [one] = await Promise.all(
    ["a", "b"].map(async (id) =>
      (await worker(id, "$share/keyed/keyed/#")).on("message", (topic) => {
        got.push(`${topic.split("/")[1]} ${id}`);
      }),
    ),
  );
  for (let at = 0; at < 60; at += 1)
    await one!.publishAsync(`keyed/${Math.floor(at / 3)}/${at % 3}`, "", { qos: 1 });
  await expect.poll(() => got.length).toBe(60);
  expect(new Set(got).size).toBe(20);
  expect(new Set(got.map((it) => it.at(-1))).size).toBe(2);
});

it("ls shows a group's workers, backlog and drops", async () => {
  const options = { clean: false, protocolVersion: 5, properties: { sessionExpiryInterval: 60 } } as const;
  await (await worker("away", "$share/counted/counted/#", 1, options)).endAsync();
  await expect.poll(() => listed("counted")).toEqual([expect.stringContaining("0 workers, and 1 offline")]);
  const device = await worker("device", "nothing");
  for (const qos of [0, 0, 1, 1] as const) await device.publishAsync("counted/1", "", { qos });
  await device.publishAsync("counted/1", Buffer.alloc(2_000), { qos: 1 });
  expect(await listed("counted")).toEqual([
    "$share/counted/counted/#\tunordered\t0 workers, and 1 offline\tbacklog 3\t0 in flight\t2 dropped (no worker: 2)",
  ]);
  const properties = { ...options.properties, maximumPacketSize: 1_000 };
  await worker("away", "$share/counted/counted/#", 1, { ...options, properties });
  await expect
    .poll(() => listed("counted"), { timeout: 10_000 })
    .toEqual([
      "$share/counted/counted/#\tunordered\t1 worker\tbacklog 0\t0 in flight\t2 dropped (no worker: 2)\t1 dead letter",
    ]);
});

it("ls warns of several filters, QoS 0 and a single key, but only for an ordered name", async () => {
  await worker("careless", "$share/weak/plant/+/heat", 0);
  await (await worker("careful", "$share/weak/plant/+/heat")).subscribeAsync("$share/weak/yard/#", {
    qos: 1,
  });
  expect((await admin("share ls")).notes).toBe("");
  await admin("share set weak --levels 1");
  expect((await admin("share ls")).notes.trim().split("\n")).toEqual([
    expect.stringContaining("weak has 2 filters, and order holds only within each"),
    expect.stringContaining("careless subscribed to $share/weak/plant/+/heat with QoS 0"),
    expect.stringContaining("have the key plant, so one worker gets every message"),
  ]);
});

it("a monitoring user sees nothing of a filter that it may not read, and cannot set an order", async () => {
  const env = { JANGADA_URL: broker.url, JANGADA_PASSWORD: (await admin("user add watcher")).out.trim() };
  for (const filter of ["$SYS/#", "open/#"]) await admin(`grant watcher read '${filter}'`);
  await admin("share set mixed --order topic");
  await worker("plain", "$share/mixed/open/#");
  await worker("secret-1", "$share/mixed/secret/#", 0);
  await worker("secret-2", "$share/secret/secret/#");
  expect(linesOf("mixed", await jangada("share ls --user watcher", env))).toEqual([
    expect.stringContaining("$share/mixed/open/#\tordered by topic\t1 worker"),
    "$share/mixed/...\tordered by topic\t1 group not shown",
  ]);
  expect(JSON.stringify(await jangada("share ls --json --user watcher", env))).not.toContain("secret");
  await expect(jangada("share set mixed --order none --user watcher", env)).rejects.toMatchObject({
    code: "not_authorized",
  });
});

it("the client lists every name once, across pages", async () => {
  const client = new Jangada(broker.url, { user: "root", password });
  onTestFinished(() => client.close());
  const names = Array.from({ length: 130 }, (_, at) => `page-${1_000 + at}`);
  await Promise.all(names.map((name) => client.shares.set(name, { order: "topic" })));
  const found: string[] = [];
  for await (const { name } of client.shares.list()) if (name.startsWith("page-")) found.push(name);
  expect(found).toEqual(names);
  await expect(client.shares.set("x", { order: "none", levels: 2 })).rejects.toThrow(
    /only to the order topic/,
  );
});
