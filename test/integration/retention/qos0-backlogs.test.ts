/** Tests that QoS 0 messages neither count towards an offline session's backlog nor are reported to it as lost. */
import mqtt, { type MqttClient } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { noise } from "../../../load/lib/noise.ts";
import { eventually } from "../../support/eventually.ts";
import type { TestNode } from "../../support/test-node.ts";
import { clientAt, edgeOf, started } from "../edges/stage.ts";

const SMALL = { messageSegmentBytes: 200_000, retentionBytes: 300_000, sessionBacklogBytes: 300_000 };

function viewerAt({ node }: TestNode): MqttClient {
  const client = mqtt.connect(`mqtt://${node.mqtt}`, {
    protocolVersion: 5,
    clientId: "viewer",
    clean: false,
    reconnectPeriod: 0,
    properties: { sessionExpiryInterval: 3_600 },
  });
  onTestFinished(() => void client.end(true));
  return client;
}

async function goOffline(node: TestNode): Promise<void> {
  const viewer = viewerAt(node);
  await viewer.subscribeAsync("cam/#", { qos: 1 });
  await viewer.endAsync();
}

/** Reconnects, and returns the size of the backlog and the value of `jangada-lost`. */
async function reconnect(node: TestNode): Promise<{ received: number; lost: unknown }> {
  const viewer = viewerAt(node);
  const topics: string[] = [];
  viewer.on("message", (topic) => topics.push(topic));
  const lost = await new Promise((resolve) =>
    viewer.once("connect", ({ properties }) => resolve(properties?.userProperties?.["jangada-lost"])),
  );
  await viewer.publishAsync("cam/end", "", { qos: 1 });
  await expect.poll(() => topics).toContain("cam/end");
  return { received: topics.length - 1, lost };
}

async function put({ url }: TestNode, path: string, body: object): Promise<void> {
  const request = {
    method: "PUT",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  };
  await eventually(async () => {
    const response = await fetch(url + path, request);
    expect(response.ok, await response.text()).toBe(true);
  });
}

/** Sets a retention rule that all of the camera's messages exceed, which also runs retention. */
function expireAll(node: TestNode): Promise<void> {
  return put(node, "/retention?filter=cam/%23", { ageMs: 1 });
}

async function storedImages({ url }: TestNode): Promise<number> {
  return ((await (await fetch(`${url}/topics/cam%2Fimage`)).json()) as { messages: number }).messages;
}

async function lostInMetrics({ url }: TestNode): Promise<number> {
  const text = await (await fetch(`${url}/metrics`)).text();
  return Number(/^jangada_session_messages_lost_total (\S+)$/m.exec(text)?.[1]);
}

it.each([
  ["cam/event", true],
  ["cam/image", false],
  ["cam/image", true],
])(
  "QoS 0 images kept for a stalled consumer do not push an offline session's messages in %s out of storage (restart: %s)",
  async (topic, restarts) => {
    let node = await started(restarts ? { ...SMALL, retentionBytes: 1e8 } : SMALL);
    await goOffline(node);
    await put(node, "/consumers/archive", { filters: ["cam/image"], whenFull: "drop" });
    const camera = await clientAt(node);
    for (let n = 0; n < 50; n += 1) {
      camera.publish("cam/image", Buffer.from(noise(40_000)), { qos: 0 });
      await camera.publishAsync(topic, "hey", { qos: 1 });
    }
    await camera.endAsync();
    if (restarts) {
      await node.stop();
      node = await started({ ...SMALL, dataDir: node.dataDir });
      await fetch(`${node.url}/retention/apply`, { method: "POST" });
    }
    await expireAll(node);
    await eventually(async () => {
      const images = (await storedImages(node)) - (topic === "cam/image" ? 50 : 0);
      expect(images).toBeLessThan(20);
      expect(await lostInMetrics(node)).toBe(50 - images);
    });
    expect(await reconnect(node)).toEqual({ received: 50, lost: undefined });
  },
);

it.each([
  { qos: 0, connects: "before", lost: undefined },
  { qos: 0, connects: "after", lost: undefined },
  { qos: 1, connects: "before", lost: "50" },
] as const)(
  "when an edge starts $connects retention removes an offline session's QoS $qos messages, the client is told of a loss only at QoS 1",
  async ({ qos, connects, lost }) => {
    const member = await started({ ...SMALL, retentionBytes: 1, sessionBacklogBytes: 0 });
    const early = connects === "before" ? await edgeOf([member]) : null;
    await goOffline(member);
    const camera = await clientAt(member);
    for (let n = 0; n < 50; n += 1) camera.publish("cam/image", "image", { qos });
    await camera.publishAsync("done", "", { qos: 1 });
    await eventually(async () => {
      await expireAll(member);
      expect(await storedImages(member)).toBe(0);
    });
    expect(await reconnect(early ?? (await edgeOf([member])))).toEqual({ received: 0, lost });
  },
);
