/** Tests that a payload of exactly the default limit passes through each feature that carries a message. */
import { createHash } from "node:crypto";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { autoClose } from "../../support/cleanup.ts";
import { receiver } from "../../support/endpoints.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { connectBridge, sideAt } from "../bridge/support.ts";
import { Api, receiptsOf } from "../consumers/api.ts";

/** Bytes that are no UTF-8, so that JSON and event streams carry them in base64. */
const PAYLOAD = Buffer.alloc(8 * 1024 * 1024, Buffer.of(0xff, 0, 10, 7, 0x80));
const digestOf = (bytes: Uint8Array | string): string => createHash("sha256").update(bytes).digest("hex");
const DIGEST = digestOf(PAYLOAD);

let node: TestNode;
let api: Api;
let client: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  api = new Api(node.url);
  client = new Jangada(node.url);
});
afterAll(async () => {
  await client.close();
  await node.close();
});

const mqttOf = ({ mqttPort }: TestNode): string => `mqtt://127.0.0.1:${mqttPort}`;

/** Returns the digest of the first message of a topic, which it reads from an event stream. */
async function firstOf(topic: string): Promise<string | undefined> {
  for await (const message of client.subscribe(topic, { from: "earliest" })) return digestOf(message.bytes());
  return undefined;
}

it.each([
  ["tcp", 4, 1],
  ["tcp", 5, 2],
  ["ws", 4, 2],
  ["ws", 5, 1],
] as const)("MQTT over %s at level %i and QoS %i, retained", async (transport, protocolVersion, qos) => {
  const url = transport === "tcp" ? mqttOf(node) : node.url.replace("http", "ws");
  const topic = `mqtt/${transport}/${qos}`;
  await (await connectMqttJs(url, { protocolVersion })).publishAsync(topic, PAYLOAD, { qos, retain: true });
  const { packets } = await sideAt(url, topic, { protocolVersion });
  await eventually(() => expect(packets.map(({ payload }) => digestOf(payload))).toEqual([DIGEST]));
});

it.each<[string, (topic: string) => Promise<unknown>]>([
  ["plain", (topic) => client.publish(topic, PAYLOAD)],
  ["delayed", (topic) => client.publish(topic, PAYLOAD, { delay: 1 })],
  ["conditional", (topic) => client.publish(topic, PAYLOAD, { retain: true, ifVersion: null })],
])("the JavaScript client's %s publish, an event stream and the history", async (topic, publish) => {
  await publish(topic);
  expect(await firstOf(topic)).toBe(DIGEST);
  const { messages } = await api.do(`GET /topics/${topic}/messages`);
  expect(digestOf(Buffer.from(messages[0].payloadBase64, "base64"))).toBe(DIGEST);
});

it("a job and its dead letter", async () => {
  await api.add("jobs");
  await client.publish("jobs/1", PAYLOAD);
  await api.ack("jobs", { dead: receiptsOf(await api.pull("jobs", "wait=30")) });
  expect(await firstOf("$dead/jobs")).toBe(DIGEST);
});

it("a webhook", async () => {
  const { url, calls } = await receiver();
  await api.add("hook", { to: url, body: "payload" });
  await client.publish("hook/1", PAYLOAD);
  await eventually(() => expect(calls.map(({ body }) => digestOf(body))).toEqual([DIGEST]));
});

it("a bridge in both directions", async () => {
  const other = await autoClose(startTestNode());
  const far = await sideAt(mqttOf(other), "out/#");
  await connectBridge(api, "out", { to: mqttOf(other), in: ["in"] });
  await client.publish("out/1", PAYLOAD);
  await eventually(() => expect(far.packets.map(({ payload }) => digestOf(payload))).toEqual([DIGEST]));
  await far.client.publishAsync("in", PAYLOAD, { qos: 1 });
  expect(await firstOf("in")).toBe(DIGEST);
});

it("an edge in both directions", async () => {
  const edge = await autoClose(startTestNode({ edgeOf: [node.url] }));
  const { client: device, packets } = await sideAt(mqttOf(edge), "edge");
  await device.publishAsync("edge", PAYLOAD, { qos: 1 });
  await eventually(() => expect(packets.map(({ payload }) => digestOf(payload))).toEqual([DIGEST]));
  expect(await firstOf("edge")).toBe(DIGEST);
});
