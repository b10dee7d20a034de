/** Tests that a camera's large messages do not push other topics, or an offline session's messages, out of storage. */
import { createCipheriv } from "node:crypto";
import mqtt, { type MqttClient } from "mqtt";
import { afterEach, expect, it, vi } from "vitest";
import { type Logger, silentLogger } from "../../../src/base/runtime/logger.ts";
import { examineNode } from "../../../src/cli/doctor/node-examination.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";

/** Seeded bytes that do not compress. */
const PICTURE = createCipheriv("aes-128-ctr", Buffer.alloc(16), Buffer.alloc(16)).update(
  Buffer.alloc(500_000),
);
const SMALL = { messageSegmentBytes: 1_200_000, retentionBytes: 3_000_000, sessionBacklogBytes: 2_000_000 };

let node: TestNode;
const clients: MqttClient[] = [];
afterEach(async () => {
  vi.restoreAllMocks();
  for (const client of clients.splice(0)) client.end(true);
  await node.close();
});

function connect(clientId: string): MqttClient {
  const properties = { sessionExpiryInterval: 3_600 };
  const options = { protocolVersion: 5, clientId, clean: false, reconnectPeriod: 0, properties } as const;
  const client = mqtt.connect(`mqtt://127.0.0.1:${node.mqttPort}`, options);
  clients.push(client);
  return client;
}

async function publish(topic: string, count: number, payload: Buffer | string, qos: 0 | 1): Promise<void> {
  const client = connect("publisher");
  await Promise.all(Array.from({ length: count }, () => client.publishAsync(topic, payload, { qos })));
  // The acknowledgement shows that the earlier messages are stored.
  await client.publishAsync("done", "", { qos: 1 });
  await client.endAsync();
}

async function get<Body>(path: string): Promise<Body> {
  return (await (await fetch(`${node.url}/${path}`)).json()) as Body;
}

async function stored(topic: string): Promise<number> {
  return (await get<{ messages: number }>(`topics/${encodeURIComponent(topic)}`)).messages;
}

/** Sets a retention rule, which also triggers a retention run. */
async function setRule(filter: string, rule: object): Promise<void> {
  const request = {
    method: "PUT",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(rule),
  };
  const response = await fetch(`${node.url}/retention?filter=${encodeURIComponent(filter)}`, request);
  expect(response.ok, await response.text()).toBe(true);
}

async function goOffline(qos: 0 | 1): Promise<void> {
  const client = connect("viewer");
  await client.subscribeAsync({ "cam/#": { qos }, live: { qos: 0 } });
  await client.endAsync();
}

/** Reconnects, and counts the messages that arrive before a live QoS 0 message. */
async function reconnect(): Promise<{ received: number; lost: unknown }> {
  const client = connect("viewer");
  const topics: string[] = [];
  client.on("message", (topic) => topics.push(topic));
  const lost = await new Promise((resolve) =>
    client.once("connect", ({ properties }) => resolve(properties?.userProperties?.["jangada-lost"])),
  );
  await publish("live", 1, "now", 0);
  await expect.poll(() => topics).toContain("live");
  return { received: topics.length - 1, lost };
}

it.each([
  ["--retention-bytes", "other/#", "removed_early", "warning"],
  ["a budget", "#", "rule_cut_short", "bad"],
])(
  "a camera that fills %s loses only its own pictures, and is named in the warnings",
  async (_, filter, kind, verdict) => {
    const warnings: unknown[] = [];
    const logger: Logger = Object.assign(Object.create(silentLogger), {
      warn: (fields: unknown) => warnings.push(fields),
      child: () => logger,
    });
    node = await startTestNode(filter === "#" ? {} : SMALL, logger);
    await publish("thermometer", 100, "21.5", 1);
    await publish("camera", 20, PICTURE, 1);
    await setRule(filter, { ageMs: 86_400_000, bytes: 3_000_000 });
    await expect.poll(() => stored("camera")).toBeLessThan(8);
    expect(await stored("thermometer")).toBe(100);
    expect(warnings).toContainEqual(expect.objectContaining({ names: ["camera"] }));
    await expect
      .poll(async () => (await get<{ problems: unknown[] }>("overview")).problems)
      .toContainEqual(expect.objectContaining({ kind, topics: ["camera"] }));
    expect(await examineNode(new URL(node.url))).toContainEqual({
      verdict,
      text: expect.stringContaining("Topics: camera."),
    });
  },
);

it.each(["cam/picture", "cam/event"])(
  "QoS 0 pictures to %s evict no QoS 1 message from an offline session's backlog",
  async (topic) => {
    node = await startTestNode(SMALL);
    await goOffline(1);
    await publish("cam/event", 20, "motion", 1);
    await publish(topic, 30, PICTURE, 0);
    await setRule("cam/#", { last: 1 });
    await expect
      .poll(async () => (await stored("cam/event")) + (topic === "cam/event" ? 0 : await stored(topic)))
      .toBeLessThan(35);
    expect(await reconnect()).toEqual({ received: 20, lost: undefined });
  },
);

it.each([
  [1, 0, 20],
  [0, 1, 0],
] as const)(
  "a resumed QoS %i subscription does not read the QoS %i messages that were published while it was offline",
  async (qos, pictureQos, events) => {
    node = await startTestNode();
    await goOffline(qos);
    await publish("cam/event", 20, "motion", 1);
    await publish("cam/picture", 30, PICTURE, pictureQos);
    const { sessions } = await get<{ sessions: unknown[] }>("sessions");
    const reads = [vi.spyOn(SegmentStore.prototype, "read"), vi.spyOn(SegmentStore.prototype, "readRecent")];
    expect((await reconnect()).received).toBe(events);
    const pages = await Promise.all(reads.flatMap(({ mock }) => mock.results.map(({ value }) => value)));
    const messages = pages.flatMap((page) => page?.messages ?? []);
    expect(messages.length).toBeGreaterThanOrEqual(20);
    expect(messages.filter(({ topic }) => topic.name === "cam/picture").length).toBeLessThanOrEqual(
      pictureQos,
    );
    expect(sessions).toContainEqual(expect.objectContaining({ clientId: "viewer", lag: events }));
  },
);
