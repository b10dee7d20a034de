/** Tests MQTT publishes to `$delayed/`, on a real node. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import type { IClientOptions, IPublishPacket } from "mqtt";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { findProgram } from "../../../load/lib/paths.ts";
import { autoClose } from "../../support/cleanup.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import { ask } from "../http/access/closed-host.ts";
import { publishPacket, RawClient } from "../mqtt/support/raw-client.ts";
import { startMqtt } from "../mqtt/support/server.ts";
import * as v5 from "../mqtt/support/v5.ts";

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.close());

const connect = (options: IClientOptions = {}, port = node.mqttPort) => connectMqttJs(port, options);

async function listen(filter: string): Promise<IPublishPacket[]> {
  const client = await connect();
  const packets: IPublishPacket[] = [];
  client.on("message", (_topic, _payload, packet) => packets.push(packet));
  await client.subscribeAsync(filter, { qos: 2, rap: true });
  return packets;
}

const waiting = async (topic: string) => (await ask(node.url, `GET /delayed?topic=${topic}`)).json.delayed;
const keyed = (key: string | string[]) =>
  ({ qos: 1, properties: { userProperties: { "jangada-key": key } } }) as const;

it.each([3, 4, 5] as const)(
  "$delayed/ works with protocol level %i at every QoS",
  async (protocolVersion) => {
    const topic = `level/${protocolVersion}`;
    const packets = await listen(topic);
    const client = await connect({ protocolVersion, protocolId: protocolVersion === 3 ? "MQIsdp" : "MQTT" });
    await client.publishAsync(`$delayed/600/${topic}`, "much later", { qos: 1 });
    for (const qos of [0, 1, 2] as const)
      await client.publishAsync(`$delayed/20ms/${topic}`, `at ${qos}`, { qos });
    await until(() => packets.length === 3);
    expect(packets.map(({ qos, payload }) => `${qos} ${payload}`)).toEqual(["0 at 0", "1 at 1", "2 at 2"]);
    expect(await waiting(topic)).toMatchObject([{ bytes: 10 }]);
  },
);

it("a client's messages of equal delay keep their order", async () => {
  const packets = await listen("order");
  const client = await connect();
  const sent = Array.from({ length: 2_000 }, (_, n) => `${n}`);
  for (const payload of sent) client.publish("$delayed/5ms/order", payload);
  await until(() => packets.length === sent.length);
  expect(packets.map(({ payload }) => `${payload}`)).toEqual(sent);
});

it("mosquitto_pub can publish a delayed message and replace it by its key", async (context) => {
  const program = findProgram("mosquitto_pub") ?? context.skip("mosquitto_pub is not installed here");
  const publish = (delay: string, payload: string) =>
    promisify(execFile)(program, [
      ...["-h", "127.0.0.1", "-p", `${node.mqttPort}`, "-V", "5", "-q", "1", "-m", payload],
      ...["-t", `$delayed/${delay}/lamp/off`, "-D", "publish", "user-property", "jangada-key", "hall"],
    ]);
  const packets = await listen("lamp/#");
  await publish("600", "first");
  expect(await waiting("lamp/off")).toMatchObject([{ key: "hall" }]);
  await publish("0", "second");
  await until(() => packets.length === 1);
  expect([`${packets[0]?.payload}`, await waiting("lamp/off")]).toEqual(["second", []]);
});

it("a delayed message keeps its retain flag and properties", async () => {
  const packets = await listen("kept");
  const properties = {
    contentType: "a/b",
    responseTopic: "r",
    userProperties: { "jangada-key": "k", unit: "C" },
  };
  const options = {
    qos: 1,
    retain: true,
    properties: { ...properties, messageExpiryInterval: 3_600 },
  } as const;
  await (await connect()).publishAsync("$delayed/0.02/kept", "x", options);
  await until(() => packets.length === 1);
  expect(packets).toMatchObject([{ topic: "kept", retain: true, properties }]);
  expect(packets[0]?.properties?.messageExpiryInterval).toBeGreaterThan(3_500);
});

it("a topic alias for a $delayed/ topic keeps the delay, and an invalid one is refused each time", async () => {
  const client = await v5.connected(node.mqttPort, "aliases");
  onTestFinished(() => client.drop());
  const send = (id: number, topic: string) =>
    client.send(v5.publishPacket(topic, "x", { id, properties: "23 00 01" }));
  ["$delayed/600/alias", "", "$delayed/x/alias", ""].forEach((topic, at) => void send(at + 1, topic));
  await client.expect("40 02 00 01 40 02 00 02 40 03 00 03 90 40 03 00 04 90");
  expect(await waiting("alias")).toHaveLength(2);
});

it.each([
  ["clean", {}],
  ["persistent", v5.KEPT],
])("a duplicate QoS 2 publish in a %s session is stored only once", async (name, options) => {
  const client = await v5.connected(node.mqttPort, name, options);
  onTestFinished(() => client.drop());
  for (const dup of [false, true]) {
    client.send(v5.publishPacket(`$delayed/600/twice/${name}`, "x", { id: 7, qos: 2, dup }));
    await client.expect("50 02 00 07");
  }
  expect(await waiting(`twice/${name}`)).toHaveLength(1);
});

it.each<[string, string | string[], number, string]>([
  ...["", "600", "/t", "-1/t", "soon/t", "99999999999/t"].map((rest): [string, string, number, string] => [
    rest,
    "k",
    0x90,
    "$delayed/DELAY/topic",
  ]),
  ["1/", "k", 0x90, "the topic name is not valid"],
  ["1/$delayed/1/t", "k", 0x90, "the topic name is not valid"],
  ["1/t", "k".repeat(256), 0x83, "jangada-key"],
  ["1/t", ["k", "l"], 0x83, "given once"],
])("$delayed/%s is refused with its cause (%#)", async (rest, key, reasonCode, cause) => {
  const client = await connect();
  const answers: unknown[] = [];
  client.on("packetreceive", (packet) => answers.push(packet));
  await expect(client.publishAsync(`$delayed/${rest}`, "x", keyed(key))).rejects.toMatchObject({
    code: reasonCode,
  });
  expect(answers).toMatchObject([{ properties: { reasonString: expect.stringContaining(cause) } }]);
  expect([client.connected, await waiting("t")]).toEqual([true, []]);
});

it("a will under $delayed/ is dropped, and a subscription there gets nothing", async () => {
  const [delayed, plain] = [await listen("$delayed/#"), await listen("will")];
  const will = { topic: "$delayed/0/will", payload: Buffer.from("will"), qos: 1, retain: false } as const;
  await connect({ clientId: "mortal", will });
  await (await connect({ clientId: "mortal" })).publishAsync("$delayed/0/will", "alive", { qos: 1 });
  await until(() => plain.length > 0);
  expect([delayed, plain.map(({ payload }) => `${payload}`)]).toEqual([[], ["alive"]]);
});

it("a delayed publish needs write permission for its target topic", async () => {
  const { url, mqttPort, close } = await startTestNode();
  onTestFinished(close);
  const { password } = (await ask(url, "POST /access/users", {}, { name: "root", groups: ["@admins"] })).json;
  const root = { authorization: `Basic ${btoa(`root:${password}`)}` };
  await ask(url, "POST /access/grants", root, {
    to: "@everyone",
    rights: ["read", "write"],
    filter: "dev/%c",
  });
  const client = await connect({ clientId: "7" }, mqttPort);
  const topics: string[] = [];
  client.on("message", (topic) => topics.push(topic));
  await client.subscribeAsync("dev/7");
  await expect(client.publishAsync("$delayed/0/dev/8", "x", { qos: 1 })).rejects.toMatchObject({
    code: 0x87,
  });
  await client.publishAsync("$delayed/0/dev/7", "x", { qos: 1 });
  await until(() => topics.length > 0);
  expect(topics).toEqual(["dev/7"]);
});

it.each([
  ["delayed_full", "97"],
  ["upgrade_pending", "83"],
] as const)(
  "when a delayed publish is refused with %s, an MQTT 5.0 client gets a reason code and a 3.1.1 client is disconnected",
  async (code, reason) => {
    const server = await autoClose(startMqtt());
    const [newer, older] = [
      await v5.connected(server.port, "5"),
      await RawClient.connected(server.port, "4"),
    ];
    server.broker.refusal = code;
    newer.send(v5.publishPacket("$delayed/1/t", "x", { id: 1 }));
    await newer.expect(`40 03 00 01 ${reason}`);
    older.send(publishPacket("$delayed/1/t", "x", 1));
    await older.expectClosed();
    server.broker.refusal = null;
  },
);
