/** Tests that retention keeps the messages that an offline session needs, up to a size limit, and that any loss is reported. */
import mqtt, { type IConnackPacket, type IPublishPacket, type MqttClient } from "mqtt";
import { afterEach, describe, expect, it } from "vitest";
import { ageMessages } from "../../support/log-time.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";

const PAYLOAD = "p".repeat(16 * 1024);

let node: TestNode;
afterEach(() => node.close());

/** Restarts the node, because retention runs once at startup. */
async function restart(overrides: Parameters<typeof startTestNode>[0], once = false): Promise<void> {
  const { dataDir } = node;
  if (overrides?.retentionAgeMs !== undefined) await ageMessages(node, overrides.retentionAgeMs);
  await node.stop();
  node = await startTestNode({ ...overrides, dataDir });
  // After a restart with stricter retention settings, the node postpones removing messages. Make it remove them now.
  const applied = await fetch(`${node.url}/retention/apply`, { method: "POST" });
  const { members } = (await applied.json()) as { members: unknown[] };
  if (members.length > 0 && !once) await restart(overrides);
}

function connect(clientId: string, clean: boolean): MqttClient {
  return mqtt.connect(`mqtt://127.0.0.1:${node.mqttPort}`, {
    protocolVersion: 5,
    clientId,
    clean,
    reconnectPeriod: 0,
    ...(!clean && { properties: { sessionExpiryInterval: 3_600 } }),
  });
}

/** Creates a persistent session with a subscription, and disconnects it. */
async function away(clientId: string, filter: string): Promise<void> {
  const client = connect(clientId, false);
  await client.subscribeAsync(filter, { qos: 1 });
  await client.endAsync();
}

async function publish(messages: readonly (readonly [topic: string, payload: string])[]): Promise<void> {
  const client = connect("publisher", true);
  await Promise.all(messages.map(([topic, payload]) => client.publishAsync(topic, payload, { qos: 1 })));
  await client.endAsync();
}

/** Resumes the session, and reads messages up to the one that begins with `last`. */
async function comeBack(clientId: string, last: string): Promise<{ lost: number; received: string[] }> {
  const client = connect(clientId, false);
  const received: string[] = [];
  const connack = new Promise<IConnackPacket>((resolve) => client.once("connect", resolve));
  await new Promise<void>((resolve) => {
    client.on("message", (topic, payload, _packet: IPublishPacket) => {
      const name = payload.toString().split(" ")[0] ?? "";
      received.push(`${topic} ${name}`);
      if (name === last) resolve();
    });
  });
  const { userProperties } = (await connack).properties ?? {};
  await client.endAsync();
  return { lost: Number(userProperties?.["jangada-lost"] ?? 0), received };
}

async function kept(topic: string): Promise<number> {
  const history = await fetch(`${node.url}/topics/${encodeURIComponent(topic)}/messages?limit=1000`);
  return ((await history.json()) as { messages: unknown[] }).messages.length;
}

async function lostInMetrics(): Promise<number> {
  const text = await (await fetch(`${node.url}/metrics`)).text();
  return Number(/^jangada_session_messages_lost_total (\S+)$/m.exec(text)?.[1]);
}

describe("a message past its retention age", () => {
  const short = { retentionAgeMs: 1 };

  it("is kept while an offline session needs it, and removed after delivery", async () => {
    node = await startTestNode();
    await away("me", "a/+");
    await publish([
      ["a/1", "1"],
      ["b", "2"],
      ["a/2", "3"],
    ]);
    await restart(short);
    expect([await kept("a/1"), await kept("a/2"), await kept("b")]).toEqual([1, 1, 0]);
    await restart(short);
    expect(await comeBack("me", "3")).toEqual({ lost: 0, received: ["a/1 1", "a/2 3"] });
    expect(await lostInMetrics()).toBe(0);
    await restart(short);
    expect([await kept("a/1"), await kept("a/2")]).toEqual([0, 0]);
  });

  it("is removed once the session that needed it is discarded", async () => {
    node = await startTestNode();
    await away("me", "a");
    await publish([["a", "1"]]);
    const forgotten = connect("me", true);
    await new Promise((resolve) => forgotten.once("connect", resolve));
    await forgotten.endAsync();
    await restart(short);
    expect(await kept("a")).toBe(0);
  });
});

describe("a backlog above the node's retention size", () => {
  const small = { messageSegmentBytes: 200_000, retentionBytes: 500_000 };
  const names = Array.from({ length: 200 }, (_, i) => `n${i}`);
  const messages = names.map((name) => ["a", `${name} ${PAYLOAD}`] as const);

  it("is kept and fully delivered if it fits the session backlog cap", async () => {
    node = await startTestNode(small);
    await away("me", "a");
    await publish(messages);
    await restart({ ...small, sessionBacklogBytes: 10_000_000 });
    const { lost, received } = await comeBack("me", "n199");
    expect(lost).toBe(0);
    expect(received).toEqual(names.map((name) => `a ${name}`));
    expect(await lostInMetrics()).toBe(0);
  });

  it("loses its oldest messages once it exceeds the backlog cap, reports the loss, and delivers the rest in order", async () => {
    node = await startTestNode(small);
    await away("me", "a");
    await publish(messages);
    // Restart only once, because a second restart would reset the counter of lost messages.
    await restart({ ...small, sessionBacklogBytes: 1_000_000 }, true);
    await expect.poll(lostInMetrics).toBeGreaterThan(0);
    const counted = await lostInMetrics();
    const { lost, received } = await comeBack("me", "n199");
    const missing = names.length - received.length;
    expect(received).toEqual(names.slice(missing).map((name) => `a ${name}`));
    expect(missing).toBeGreaterThan(0);
    expect(lost).toBeGreaterThanOrEqual(missing);
    expect(counted).toBeGreaterThanOrEqual(missing);
    expect(counted).toBeLessThan(names.length);
    // The session kept more data than the retention size allows, which shows that the larger session backlog limit applied.
    expect(received.length * PAYLOAD.length).toBeGreaterThan(small.retentionBytes);
  });
});
