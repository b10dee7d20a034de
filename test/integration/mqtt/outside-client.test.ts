/** Tests a third-party client, MQTT.js, as applications use it. */
import type { IClientOptions, MqttClient } from "mqtt";
import { afterEach, beforeEach, expect, it } from "vitest";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { until } from "../../support/until.ts";
import { startMqtt, type TestServer } from "./support/server.ts";

let server: TestServer;
beforeEach(async () => {
  server = await startMqtt();
});
afterEach(async () => {
  await server.close();
});

const open = (options: IClientOptions = {}) => connectMqttJs(server.port, { protocolVersion: 4, ...options });

interface Received {
  readonly topic: string;
  readonly payload: string;
  readonly qos: number;
  readonly retain: boolean;
}

function collect(client: MqttClient): Received[] {
  const received: Received[] = [];
  client.on("message", (topic, payload, { qos, retain }) => {
    received.push({ topic, payload: payload.toString(), qos, retain });
  });
  return received;
}

it("MQTT.js publishes and subscribes at QoS 0 and 1, with wildcards", async () => {
  const subscriber = await open();
  const received = collect(subscriber);
  await subscriber.subscribeAsync({ "praça/+": { qos: 1 }, "q0/#": { qos: 0 } });
  const publisher = await open();
  await publisher.publishAsync("praça/1", "oi", { qos: 1 });
  await publisher.publishAsync("q0/a/b", "zero", { qos: 1 });
  await publisher.publishAsync("praça/1/2", "nobody", { qos: 1 });
  await until(() => received.length === 2);
  expect(received).toEqual([
    { topic: "praça/1", payload: "oi", qos: 1, retain: false },
    { topic: "q0/a/b", payload: "zero", qos: 0, retain: false },
  ]);
});

it("MQTT.js is granted QoS 2", async () => {
  const client = await open();
  const [granted] = await client.subscribeAsync("a", { qos: 2 });
  expect(granted?.qos).toBe(2);
});

it("MQTT.js receives 10,000 QoS 1 messages in order, without loss or duplicates", async () => {
  const subscriber = await open();
  const received = collect(subscriber);
  await subscriber.subscribeAsync("n", { qos: 1 });
  const publisher = await open();
  const count = 10_000;
  await Promise.all(Array.from({ length: count }, (_, i) => publisher.publishAsync("n", `${i}`, { qos: 1 })));
  await until(() => received.length >= count);
  expect(received.map(({ payload }) => payload)).toEqual(Array.from({ length: count }, (_, i) => `${i}`));
});

it("MQTT.js gets retained messages and can delete them", async () => {
  const publisher = await open();
  await publisher.publishAsync("state", "on", { qos: 1, retain: true });
  const late = await open();
  const received = collect(late);
  await late.subscribeAsync("state", { qos: 1 });
  await until(() => received.length === 1);
  expect(received).toEqual([{ topic: "state", payload: "on", qos: 1, retain: true }]);
  await publisher.publishAsync("state", "", { qos: 1, retain: true });
  const later = await open();
  const nothing = collect(later);
  await later.subscribeAsync("state", { qos: 1 });
  await later.unsubscribeAsync("state");
  expect(nothing).toEqual([]);
});

it("the will of an MQTT.js client is published when its connection breaks", async () => {
  const watcher = await open();
  const received = collect(watcher);
  await watcher.subscribeAsync("will", { qos: 1 });
  const mortal = await open({ will: { topic: "will", payload: Buffer.from("gone"), qos: 1, retain: false } });
  mortal.stream.destroy();
  await until(() => received.length === 1);
  expect(received).toEqual([{ topic: "will", payload: "gone", qos: 1, retain: false }]);
});
