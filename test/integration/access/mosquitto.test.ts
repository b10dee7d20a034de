/** Tests that mosquitto and Jangada deliver the same messages when they are given the same password file and ACL file. */
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { userInfo } from "node:os";
import { join } from "node:path";
import mqtt from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { findProgram } from "../../../load/lib/paths.ts";
import { accepts, freePort, waitUntil } from "../../../load/lib/support.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { PATIENCE_MS } from "../../support/until.ts";

const USERS = ["ana", "zoë b", "dev-1", "dev-2", "audit", "site/7"];
const ACL = `# Without a name
topic read news
topic write living room/lamp

user ana
topic news
topic readwrite living room/+
topic write devices/+/in
topic write raw/#
pattern read devices/%u/in

user zoë b
topic read living room/#
topic raw/%u
topic write news/#

user audit
topic read #

user ana
topic read devices/#

user dev-1
topic raw/#
topic deny raw/#
topic deny clients/+/50%

user site/7
topic deny other/#

pattern write devices/%u/out
pattern deny devices/dev-2/out
pattern clients/%c/50%
pattern end
`;

/** Each user and an anonymous client publish seven messages. Returns the messages that each receives, and the refusals. */
async function deliveries(port: number, protocolVersion: 4 | 5): Promise<Record<string, string[]>> {
  const connect = (options: object) =>
    mqtt.connectAsync({ host: "127.0.0.1", port, protocolVersion, reconnectPeriod: 0, ...options });
  await expect(connect({ username: "ana", password: "wrong" })).rejects.toThrow("Connection refused");
  const clients = await Promise.all(
    [...USERS, ""].map(async (name) => {
      const client = await connect({
        clientId: `id-${name}`,
        ...(name && { username: name, password: `pä:ss ${name}` }),
      });
      onTestFinished(() => client.endAsync(true));
      const heard: string[] = [];
      client.on("message", (topic, payload) => heard.push(`${payload}>${topic}`));
      await client.subscribeAsync("#", { qos: 1 });
      return { name, client, heard };
    }),
  );
  const refused: string[] = [];
  for (const { name, client } of clients) {
    const device = name === "ana" ? "devices/dev-2/in" : "devices/dev-1/out";
    for (const topic of [
      "news",
      "living room/lamp",
      device,
      `devices/${name}/out`,
      "raw/%u",
      "raw/zoë b",
      "clients/id-dev-2/50%",
    ]) {
      await client
        .publishAsync(topic, name, { qos: 1 })
        .catch(({ code }) => refused.push(`${name}>${topic} ${code}`));
    }
  }
  await clients[0]!.client.publishAsync("end", "", { qos: 1 });
  expect(await waitUntil(() => clients.every(({ heard }) => heard.includes(">end")), PATIENCE_MS)).toBe(true);
  for (const { client } of clients) await client.endAsync();
  return { refused, ...Object.fromEntries(clients.map(({ name, heard }) => [name, heard])) };
}

it("with imported password and ACL files, messages reach the same subscribers as on mosquitto", async ({
  skip,
}) => {
  const program = (name: string): string => findProgram(name) ?? skip(`${name} is not installed here`);
  const directory = testDirectory("import");
  const file = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text, { mode: 0o600 });
    return join(directory, name);
  };
  const passwords = file("passwords", "");
  for (const name of USERS) {
    const scheme = name === "audit" ? ["-H", "sha512"] : [];
    execFileSync(program("mosquitto_passwd"), [...scheme, "-b", passwords, name, `pä:ss ${name}`]);
  }
  const port = await freePort();
  const settings = `listener ${port} 127.0.0.1\nuser ${userInfo().username}\nallow_anonymous true\nset_tcp_nodelay true
password_file ${passwords}\nacl_file ${file("acl", ACL)}\n`;
  const mosquitto = await Child.start(program("mosquitto"), ["-c", file("mosquitto.conf", settings)]);
  onTestFinished(async () => void (await mosquitto.stop()));
  expect(await waitUntil(() => accepts(port), PATIENCE_MS), mosquitto.tail).toBe(true);

  const node = await autoClose(startTestNode());
  const body = JSON.stringify({ passwords: readFileSync(passwords, "utf8"), acl: ACL, anonymous: true });
  const request = { method: "POST", headers: { "content-type": "application/json" }, body };
  await expect
    .poll(async () => (await fetch(`${node.url}/access/import`, request)).json(), { timeout: PATIENCE_MS })
    .toMatchObject({ users: 6 });

  for (const version of [4, 5] as const) {
    const expected = await deliveries(port, version);
    expect(expected["dev-2"]).toEqual(["ana>devices/dev-2/in", "dev-2>clients/id-dev-2/50%", ">end"]);
    expect(expected["audit"]).toHaveLength(16);
    expect(await deliveries(node.mqttPort, version)).toEqual(expected);
  }
});
