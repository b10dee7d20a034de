/** Tests MQTT 5.0 subscriptions that get only each topic's latest value, at a member and at an edge. */
import type { MqttClient } from "mqtt";
import type { ISubackPacket } from "mqtt-packet";
import { afterAll, beforeAll, expect, it } from "vitest";
import { publishMessage, sendJson } from "../../support/http-calls.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { edgeOf } from "../edges/stage.ts";

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.close());

function subscribe(client: MqttClient, filter: string, interval: string, qos: 0 | 1 = 0, more = {}) {
  return new Promise<ISubackPacket>((resolve) => {
    client.on("packetreceive", (packet) => packet.cmd === "suback" && resolve(packet));
    const properties = { userProperties: { "jangada-latest": interval, ...more } };
    client.subscribe(filter, { qos, properties }, () => undefined);
  });
}

async function reader(to: string | number = node.mqttPort, properties = {}) {
  const client = await connectMqttJs(to, { resubscribe: false, properties });
  const got: string[] = [];
  client.on("message", (_topic, payload) => got.push(String(payload)));
  const receives = (...payloads: string[]) => expect.poll(() => got).toEqual(payloads);
  return { client, got, receives };
}

const publish = (topic: string, ...lines: number[]) =>
  sendJson(node.url, `POST /topic/messages?topic=${topic}`, lines.join("\n"), {
    "content-type": "application/x-ndjson",
  });

it.each(["member", "edge", "websocket"])(
  "a latest-value subscription (jangada-latest) gets the retained message, then only the newest values: %s",
  async (way) => {
    await publishMessage(node.url, `${way}/1`, "retained", "?retain=true");
    const { mqttPort } = way === "edge" ? await edgeOf([node]) : node;
    const { client, receives } = await (way === "websocket"
      ? reader(`ws://127.0.0.1:${node.httpPort}/mqtt`, { topicAliasMaximum: 4 })
      : reader(mqttPort));
    const { properties } = await subscribe(client, `${way}/+`, "10ms");
    expect(properties?.userProperties).toEqual({ "jangada-applied": "latest" });
    await publish(`${way}/1`, 1, 2, 3);
    await receives("retained", "3");
    await publishMessage(node.url, `${way}/1`, "", "?retain=true");
    await receives("retained", "3", "");
  },
);

it("a latest-value subscription keeps working after an interval change and a topic deletion, until UNSUBSCRIBE", async () => {
  const { client, receives } = await reader();
  await subscribe(client, "a", "1h");
  await publish("a", 1);
  await receives("1");
  await publish("a", 2);
  await publish("a", 3);
  await subscribe(client, "a", "10ms");
  await receives("1", "3");
  expect((await sendJson(node.url, "DELETE /topics/a")).ok).toBe(true);
  await publish("a", 4, 5);
  await receives("1", "3", "5");
  await publish("b", 6);
  await subscribe(client, "b", "10ms");
  await client.unsubscribeAsync("a");
  await publish("a", 7);
  await publish("b", 8);
  await receives("1", "3", "5", "8");
});

it("when a latest-value subscription becomes an ordinary one, its waiting values are sent once", async () => {
  const { client, receives } = await reader();
  await subscribe(client, "plain/+", "1h");
  await publish("plain/1", 1);
  await receives("1");
  await publish("plain/1", 2, 3);
  await publish("plain/2", 4);
  await Promise.all([client.subscribeAsync("plain/+", { qos: 1 }), client.subscribeAsync("other")]);
  await receives("1", "3", "4");
  await publish("plain/1", 5, 6);
  await receives("1", "3", "4", "5", "6");
  await subscribe(client, "plain/+", "10ms");
  await publish("plain/3", 7, 8);
  await receives("1", "3", "4", "5", "6", "8");
});

it("an ordinary subscription that overlaps a latest-value subscription still gets every message", async () => {
  const { client, got } = await reader();
  await client.subscribeAsync("both/1", { qos: 1 });
  await subscribe(client, "both/+", "10ms");
  await publish("both/1", 1, 2, 3);
  await expect.poll(() => got.toSorted()).toEqual(["1", "2", "3", "3"]);
});

it("an invalid request for latest values (jangada-latest) is rejected with the remedy", async () => {
  const { client } = await reader();
  const persistent = (await reader(node.mqttPort, { sessionExpiryInterval: 60 })).client;
  const rejects = async (reason: string, ...request: Parameters<typeof subscribe>) =>
    expect(await subscribe(...request)).toMatchObject({
      granted: [0x83],
      properties: { reasonString: expect.stringContaining(reason) },
    });
  for (const interval of ["1", "true", "0s", "-1s", "2h"])
    await rejects("such as 250ms", client, "x", interval);
  await rejects("with QoS 0", client, "x", "1s", 1);
  await rejects("without $share", client, "$share/g/x", "1s");
  await rejects("$SYS", client, "$SYS/#", "1s");
  await rejects("leave out", client, "x", "1s", 0, { "jangada-last": "1" });
  await rejects("Session Expiry Interval", persistent, "x", "1s");
  for (let index = 1; index <= 8; index += 1) await subscribe(client, `x/${index}`, `${index}s`);
  await rejects("8 different", client, "x", "9s");
  await client.unsubscribeAsync("x/1");
  expect((await subscribe(client, "x", "9s")).granted).toEqual([0]);
});
