/** Tests on a whole node that MQTT 3.1.1 acknowledges a permitted publish only if it is stored. */
import { connect, createServer } from "node:net";
import type { MqttClient } from "mqtt";
import { parser } from "mqtt-packet";
import { describe, expect, it } from "vitest";
import { memoryBounds } from "../../../src/base/limits/limits.ts";
import type { ServeConfig } from "../../../src/config/config.ts";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode } from "../../support/test-node.ts";
import { serve, startMosquitto } from "../bridge/brokers.ts";
import { connectBridge, sideAt } from "../bridge/support.ts";
import { Api } from "../consumers/api.ts";

const MIB = 1024 * 1024;

async function start(settings: Partial<ServeConfig> = {}): Promise<{ api: Api; tcp: string; ws: string }> {
  const { url, mqttPort, httpPort } = await autoClose(startTestNode(settings));
  return { api: new Api(url), tcp: `mqtt://127.0.0.1:${mqttPort}`, ws: `ws://127.0.0.1:${httpPort}/mqtt` };
}

function camera(url: string): Promise<MqttClient> {
  return connectMqttJs(url, { protocolVersion: 4, clientId: "camera" });
}

/** Publishes `payload` and then a small message to `cam`. Returns whether the first is acknowledged by then. */
async function isAcknowledged(
  client: MqttClient,
  topic: string,
  payload: Buffer,
  qos: 1 | 2,
): Promise<boolean> {
  let isDone = false;
  client.publish(topic, payload, { qos }, (error) => {
    isDone = !error;
  });
  await client.publishAsync("cam", "next", { qos });
  return isDone;
}

async function sizesIn(api: Api, topic: string): Promise<number[]> {
  const { messages } = await api.do(`GET /topics/${topic}/messages`);
  return messages.map(({ payload }: { payload: string }) => payload.length);
}

it.each([
  [128, 2],
  [192, 3],
  [256, 4],
  [511, 7],
  [512, 8],
  [65_536, 8],
])("with %i MiB of memory, the default payload limit is %i MiB", (memory, payload) => {
  expect(memoryBounds(memory * MIB).payloadBytes).toBe(payload * MIB);
});

it("a camera's picture of 3 MB is stored with default settings", async () => {
  const { api, tcp } = await start();
  expect(await isAcknowledged(await camera(tcp), "cam", Buffer.alloc(3_000_000, "x"), 1)).toBe(true);
  expect(await sizesIn(api, "cam")).toEqual([3_000_000, 4]);
});

describe.each(["tcp", "ws"] as const)("over %s", (transport) => {
  it.each([1, 2] as const)(
    "a larger one at QoS %i is not acknowledged, and the next is stored",
    async (qos) => {
      const node = await start();
      const client = await camera(node[transport]);
      expect(await isAcknowledged(client, "cam", Buffer.alloc(8 * MIB + 1), qos)).toBe(false);
      expect(await isAcknowledged(client, "cam", Buffer.alloc(12 * MIB), qos)).toBe(false);
      expect(await sizesIn(node.api, "cam")).toEqual([4, 4]);
    },
  );
});

it.each(["unknown", "$delayed/10/unknown", "$delayed/soon/cam", "$SYS/x"])(
  "a publish to %s is not acknowledged without automatic topics",
  async (topic) => {
    const { api, tcp } = await start({ autoCreate: false });
    await api.do("POST /topics", { name: "cam" });
    expect(await isAcknowledged(await camera(tcp), topic, Buffer.from("x"), 1)).toBe(false);
  },
);

it("a stalled client's report says why, also after it has given up", async () => {
  const { api, tcp } = await start({ payloadBytesMax: 100 });
  const client = await camera(tcp);
  for (const qos of [1, 2] as const) await isAcknowledged(client, "cam", Buffer.alloc(101), qos);
  await isAcknowledged(client, "cam", Buffer.alloc(101), 1);
  client.publish("$SYS/later", "x", { qos: 0 });
  await client.publishAsync("cam", "last", { qos: 1 });
  const diagnosis = {
    reason: expect.stringMatching(/payload is too large.*no acknowledgement for 3 messages.*stalls/),
    remedy: expect.stringContaining("--max-payload-bytes"),
    isProblem: true,
  };
  expect(await api.do("GET /clients/camera")).toMatchObject({ state: "connected", diagnosis });
  expect(await api.text("/metrics")).toContain('dropped_total{edge="mqtt",reason="payload_too_large"} 3');
  client.stream.destroy();
  await eventually(async () =>
    expect(await api.do("GET /clients/camera")).toMatchObject({ state: "refused", diagnosis }),
  );
});

/** Starts a proxy for the broker at `url`, which records its clients' PUBACKs as `ID: CODE`. */
async function pubackRecorder(
  url: string,
  protocolVersion: 4 | 5,
): Promise<{ url: string; pubacks: string[] }> {
  const pubacks: string[] = [];
  const proxy = createServer((near) => {
    const far = connect(Number(new URL(url).port), "127.0.0.1");
    const packets = parser({ protocolVersion }).on("packet", (packet) => {
      if (packet.cmd === "puback") pubacks.push(`${packet.messageId}: ${packet.reasonCode ?? 0}`);
    });
    near.on("data", (bytes: Buffer) => packets.parse(bytes));
    for (const socket of [near, far]) socket.on("error", () => undefined);
    near
      .on("close", () => far.destroy())
      .pipe(far)
      .pipe(near);
  });
  return { url: `mqtt://${await serve(proxy)}`, pubacks };
}

describe.for([
  ["5.0", ["1: 131", "2: 0"]],
  ["3.1.1", ["2: 0"]],
] as const)("a bridge over MQTT %s", ([protocol, pubacks]) => {
  it.for([
    ["is too large for this node", "cam", 2_000],
    ["is too large for any node", "cam", 9 * MIB],
    ["has no topic here", "unknown", 1],
  ] as const)(
    "gives no positive acknowledgement for a message that %s",
    async ([, topic, bytes], context) => {
      const { api } = await start({ payloadBytesMax: 1_000, autoCreate: false });
      await api.do("POST /topics", { name: "cam" });
      const to = `mqtt://${await startMosquitto(context, "allow_anonymous true")}`;
      const proxy = await pubackRecorder(to, protocol === "5.0" ? 5 : 4);
      await connectBridge(api, "bridge", { to: proxy.url, protocol, in: ["cam", "unknown"] });
      const far = await sideAt(to, "nothing");
      await far.client.publishAsync(topic, Buffer.alloc(bytes), { qos: 1 });
      await far.say("cam next");
      await api.shows("bridge", { received: 1, refused: 1 });
      await eventually(() => expect(proxy.pubacks).toEqual(pubacks));
    },
  );
});
