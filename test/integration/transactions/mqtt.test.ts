/** Tests conditional publishes and versions with MQTT.js, and the permissions that conditions need in MQTT and HTTP. */
import type { IClientOptions, IClientPublishOptions } from "mqtt";
import { afterAll, beforeAll, expect, it } from "vitest";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Api } from "../consumers/api.ts";
import { as, PASSWORD } from "../http/access/closed-host.ts";
import { mqttAt } from "../tls/support.ts";

let node: TestNode;
let root: Api;
beforeAll(async () => {
  node = await startTestNode();
  root = new Api(node.url, as("root"));
  await root.do("POST /access/users", { name: "root", password: PASSWORD, groups: ["@admins"] });
});
afterAll(() => node.close());

const ABSENT = { "jangada-if-none-match": "*" };
const versionOf = async (topic: string) => (await root.do(`GET /topic/retained?topic=${topic}`)).id;

async function device(options: IClientOptions = {}) {
  const client = await mqttAt(`mqtt://${node.node.mqtt}`, {
    username: "root",
    password: PASSWORD,
    ...options,
  });
  const got: object[] = [];
  let answer = {};
  client.on("message", (_topic, _payload, { properties }) => got.push({ ...properties?.userProperties }));
  client.on("packetreceive", (packet) => {
    if (packet.cmd !== "puback" && packet.cmd !== "pubrec") return;
    const { reasonString: text, userProperties } = packet.properties ?? {};
    answer = { reason: packet.reasonCode, text, version: userProperties?.["jangada-version"] };
  });
  const put = async (
    topic: string,
    text: string,
    userProperties: Record<string, string>,
    more: IClientPublishOptions = {},
  ) => {
    await client
      .publishAsync(topic, text, { qos: 1, retain: true, properties: { userProperties }, ...more })
      .catch(() => null);
    return answer;
  };
  return { client, got, put };
}

it.each([
  [1, 0],
  [2, 0],
  [2, 60],
] as const)(
  "a conditional publish at QoS %i is acknowledged with the version (session expiry %i s)",
  async (qos, sessionExpiryInterval) => {
    const { put } = await device({ properties: { sessionExpiryInterval } });
    const topic = `lock/${qos}/${sessionExpiryInterval}`;
    const taken = await put(topic, "1", ABSENT, { qos });
    const version = await versionOf(topic);
    expect(taken).toEqual({ reason: 0, version });
    expect(await put(topic, "2", ABSENT, { qos })).toMatchObject({ reason: 0x83, version });
    expect(await put(topic, "", { "jangada-if-match": version }, { qos })).toEqual({
      reason: 0,
      version: "",
    });
    expect(await put(topic, "3", { "jangada-if-match": version }, { qos })).toMatchObject({
      reason: 0x83,
      version: "",
    });
  },
);

it("only subscribers that ask for message versions get them, and no subscriber gets a publish's conditions", async () => {
  const plain = await device({ properties: { requestProblemInformation: false } });
  const asking = await device({ properties: { userProperties: { "jangada-versions": "true" } } });
  expect(await plain.put("v", "1", { ...ABSENT, own: "1" })).toEqual({ reason: 0 });
  const first = await versionOf("v");
  for (const { client } of [plain, asking]) await client.subscribeAsync("v", { qos: 1 });
  await plain.put("v", "2", { "jangada-if-match": first });
  const second = await versionOf("v");
  await root.publish("v", "not retained");
  await expect
    .poll(() => asking.got)
    .toEqual([{ own: "1", "jangada-version": first }, { "jangada-version": second }, {}]);
  await expect.poll(() => plain.got).toEqual([{ own: "1" }, {}, {}]);
});

it("a malformed publish condition is refused, and so is a condition on a non-retained, delayed or will message", async () => {
  const { put } = await device();
  const refused = (cause: string) => ({ reason: 0x83, text: expect.stringContaining(cause) });
  expect(await put("bad", "1", { "jangada-if-match": "3" })).toEqual(refused("not a version"));
  expect(await put("bad", "1", ABSENT, { retain: false })).toEqual(refused("retain flag"));
  expect(await put("$delayed/1/bad", "1", ABSENT)).toEqual(refused("$delayed"));
  const will = {
    topic: "bad",
    payload: Buffer.from("1"),
    retain: true,
    properties: { userProperties: ABSENT },
  };
  await expect(device({ will })).rejects.toMatchObject({ code: 0x83 });
  expect((await root.ask("GET /topics/bad")).status).toBe(404);
});

it.each([
  "Jangada-If-Match",
  "jangada_if_none_match",
  "jangada-if-matches",
  "jangada-ifVersion",
  "jangada-dry-run",
])("the misspelt or unsupported condition %s is refused instead of ignored", async (name) => {
  const { put } = await device();
  const refused = { reason: 0x83, text: expect.stringContaining(name) };
  expect(await put("mistyped", "1", { [name]: "*" })).toEqual(refused);
  expect(await put("$delayed/0/mistyped", "1", { [name]: "*" })).toMatchObject({ reason: 0x83 });
  expect((await root.ask("GET /topics/mistyped")).status).toBe(404);
});

it("a client's own user properties, and those copied from a received message, are stored unchanged", async () => {
  const { put } = await device();
  const names = [
    "if-match",
    "dryRun",
    "jangada-version",
    "jangada-topic",
    "jangada-expires-at",
    "jangada-key",
  ];
  const properties = Object.fromEntries(names.map((name) => [name, "1"]));
  expect(await put("echoed", "1", { ...properties, ...ABSENT })).toMatchObject({ reason: 0 });
  expect(Object.fromEntries((await root.do("GET /topics/echoed/retained")).userProperties)).toEqual(
    properties,
  );
});

it("taking a lock is refused with an empty payload, or with jangada-expires instead of a Message Expiry", async () => {
  const { put } = await device();
  const lock = (text: string, userProperties: Record<string, string>) =>
    put("empty", text, {}, { properties: { userProperties, messageExpiryInterval: 600 } });
  const refused = (cause: string) => ({ reason: 0x83, text: expect.stringContaining(cause) });
  expect(await lock("", ABSENT)).toEqual(refused("send a payload"));
  expect(await put("empty", "me", { ...ABSENT, "jangada-expires": "30" })).toEqual(refused("Message Expiry"));
  await lock("me", ABSENT);
  const version = await versionOf("empty");
  expect(await lock("", { "jangada-if-match": version })).toEqual(refused("send a payload"));
  expect(await versionOf("empty")).toBe(version);
});

it("a conditional publish needs read permission, and finishing a job in a transaction needs permission to pull jobs", async () => {
  await root.do("POST /access/users", { name: "blind", password: PASSWORD });
  await root.do("POST /access/grants", { to: "blind", rights: ["write"], filter: "#" });
  await root.do("POST /access/grants", { to: "blind", rights: ["read"], filter: "own/%c" });
  const { put } = await device({ username: "blind", clientId: "b1" });
  expect(await put("secret", "1", ABSENT)).toEqual({
    reason: 0x87,
    text: expect.stringContaining("permission to read"),
  });
  expect(await put("own/b1", "1", ABSENT)).toMatchObject({ reason: 0 });
  await root.add("jobs");
  await root.publish("jobs/1", "1");
  const [{ receipt } = { receipt: "" }] = await root.pull("jobs");
  const blind = new Api(node.url, { ...as("blind"), "If-None-Match": "*" });
  // Send the request twice, because the second one on a connection takes the fast path for publishes.
  for (const _ of [1, 2])
    expect((await blind.ask("POST /topics/secret/messages?retain=true", "1")).status).toBe(403);
  for (const list of ["if", "done"])
    expect(
      (
        await new Api(node.url, as("blind")).ask("POST /transactions", {
          [list]: [{ consumer: "jobs", receipt }],
        })
      ).status,
    ).toBe(403);
});
