/**
 * A message that is not taken costs its client nothing but that message (MQTT 5.0, 4.13.2): 5.0 is told in PUBACK or PUBREC, 3.1.1 hears what it always hears
 * (MQTT-3.3.5-2), and what comes behind it on the same connection arrives.
 */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { ErrorCode } from "../../../src/base/errors.js";
import { limits } from "../../../src/base/limits/limits.js";
import { silentLogger } from "../../../src/base/runtime/logger.js";
import { packet, RawClient, text } from "./support/raw-client.js";
import { startMqtt, type TestServer } from "./support/server.js";
import { connected, properties } from "./support/v5.js";

let server: TestServer;
let lines: object[];
beforeEach(async () => {
  lines = [];
  const logger = { ...silentLogger, warn: (facts: object) => void lines.push(facts) };
  server = await startMqtt({ logger });
});
afterEach(() => server.close());

type Level = 4 | 5;

interface Message {
  readonly topic: string;
  readonly payload: string | Buffer;
  /** Of 5.0, in the form of `properties`. */
  readonly own?: string;
}

function publishPacket(level: Level, qos: number, id: number, { topic, payload, own = "" }: Message): Buffer {
  const idBytes = qos === 0 ? [] : [Buffer.from([id >> 8, id & 255])];
  const fields = level === 5 ? [properties(own)] : [];
  return packet(0x30 | (qos << 1), text(topic), ...idBytes, ...fields, Buffer.from(payload));
}

function open(level: Level): Promise<RawClient> {
  return level === 5 ? connected(server.port, "culprit") : RawClient.connected(server.port, "culprit");
}

function published(): string[] {
  return server.broker.store.messages.map(({ payload }) => Buffer.from(payload).toString());
}

const MIB = 1024 * 1024;
const longText = `26 00 01 'a' 00 ff '${"v".repeat(255)}'`;

const ALWAYS: readonly (readonly [string, Message, ErrorCode | string, number])[] = [
  ["a byte too large", { topic: "a", payload: Buffer.alloc(MIB + 1) }, "payload_too_large", 0x97],
  ["much too large", { topic: "a", payload: Buffer.alloc(1.2 * MIB) }, "payload_too_large", 0x97],
  [
    "larger than anybody would keep",
    { topic: "a", payload: Buffer.alloc(20 * MIB) },
    "payload_too_large",
    0x97,
  ],
  ["to a topic that is too long", { topic: "a".repeat(1_025), payload: "x" }, "invalid_topic", 0x90],
  ["to the longest topic there can be", { topic: "a".repeat(65_535), payload: "x" }, "invalid_topic", 0x90],
  [
    "too large, to the longest topic there can be",
    { topic: "é".repeat(32_000), payload: Buffer.alloc(2 * MIB) },
    "invalid_topic",
    0x90,
  ],
  [
    "to a topic that is too deep",
    { topic: "/".repeat(limits.topicLevelsMax), payload: "x" },
    "invalid_topic",
    0x90,
  ],
  ["to a topic of the broker's own", { topic: "$SYS/x", payload: "x" }, "invalid_topic", 0x90],
];

const OF_5: typeof ALWAYS = [
  [
    "with a payload that is not the UTF-8 that it is said to be",
    { topic: "a", payload: Buffer.from([0xff]), own: "01 01" },
    "payload_format_invalid",
    0x99,
  ],
  [
    "with too long a content type",
    { topic: "a", payload: "x", own: `03 01 01 '${"t".repeat(257)}'` },
    "properties_too_large",
    0x97,
  ],
  [
    "with too many properties",
    { topic: "a", payload: "x", own: longText.repeat(300) },
    "properties_too_large",
    0x97,
  ],
  [
    "with more properties than are kept of it",
    { topic: "a", payload: Buffer.alloc(MIB), own: longText.repeat(600) },
    "properties_too_large",
    0x97,
  ],
];

const CASES = [
  ...ALWAYS.flatMap((one) => [[4, ...one] as const, [5, ...one] as const]),
  ...OF_5.map((one) => [5, ...one] as const),
];

describe.each(CASES)("MQTT level %i, a message %s", (level, _what, message, code, reason) => {
  it("at QoS 0 is dropped and counted", async () => {
    const client = await open(level);
    client.send(publishPacket(level, 0, 0, message));
    client.send(publishPacket(level, 1, 1, { topic: "a", payload: "next" }));
    await client.expect("40 02 00 01");
    expect(published()).toEqual(["next"]);
    expect(server.metrics.of(`dropped ${code}`)).toBe(1);
  });

  it("at QoS 1 is answered, and the next one is published", async () => {
    const client = await open(level);
    client.send(publishPacket(level, 1, 7, message));
    client.send(publishPacket(level, 1, 8, { topic: "a", payload: "next" }));
    await client.expect(level === 4 ? "40 02 00 07" : Buffer.from([0x40, 3, 0, 7, reason]));
    await client.expect("40 02 00 08");
    expect(published()).toEqual(["next"]);
    expect(server.metrics.of(`${level === 4 ? "dropped" : "refused"} ${code}`)).toBe(1);
  });

  it("at QoS 2 has its whole exchange, and its identifier is free for the next one", async () => {
    const client = await open(level);
    client.send(publishPacket(level, 2, 7, message));
    if (level === 5) await client.expect(Buffer.from([0x50, 3, 0, 7, reason]));
    else {
      await client.expect("50 02 00 07");
      client.send("62 02 00 07");
      await client.expect("70 02 00 07");
    }
    client.send(publishPacket(level, 2, 7, { topic: "a", payload: "next" }));
    await client.expect("50 02 00 07");
    client.send("62 02 00 07");
    await client.expect("70 02 00 07");
    expect(published()).toEqual(["next"]);
  });
});

describe.each([4, 5] as const)("MQTT level %i, what the group does not take", (level) => {
  it.each([
    ["topic_not_found", 0x90],
    ["too_many_topics", 0x97],
    ["retained_full", 0x97],
    ["invalid_topic", 0x90],
  ] as const)("%s", async (code, reason) => {
    const client = await open(level);
    server.broker.refusal = code;
    client.send(publishPacket(level, 1, 7, { topic: "a", payload: "x" }));
    client.send(publishPacket(level, 2, 8, { topic: "a", payload: "x" }));
    await client.expect(level === 4 ? "40 02 00 07" : Buffer.from([0x40, 3, 0, 7, reason]));
    await client.expect(level === 4 ? "50 02 00 08" : Buffer.from([0x50, 3, 0, 8, reason]));
    server.broker.refusal = null;
    client.send("62 02 00 08");
    await client.expect("70 02 00 08");
    client.send(publishPacket(level, 1, 9, { topic: "a", payload: "next" }));
    await client.expect("40 02 00 09");
    expect(published()).toEqual(["next"]);
    expect(lines).toMatchObject([{ clientId: "culprit", code, topic: "a", payloadBytes: 1 }]);
  });
});

it("an alias that comes with a message that is too large stands for its topic all the same (MQTT 5.0, 3.3.2.3.4)", async () => {
  const client = await open(5);
  client.send(publishPacket(5, 0, 0, { topic: "a/b", payload: Buffer.alloc(3 * MIB), own: "23 00 05" }));
  client.send(publishPacket(5, 1, 1, { topic: "", payload: "next", own: "23 00 05" }));
  await client.expect("40 02 00 01");
  expect(server.broker.store.messages.map(({ topic }) => topic.name)).toEqual(["a/b"]);
});

it("a kept session that has a message under the identifier is not told no: the next one under it would be lost (MQTT-4.3.3-9)", async () => {
  const client = await connected(server.port, "culprit", { flags: 0, properties: "11 00 00 0e 10" });
  client.send(publishPacket(5, 2, 7, { topic: "a", payload: "x" }));
  await client.expect("50 02 00 07");
  client.send(publishPacket(5, 2, 7, { topic: "a", payload: Buffer.alloc(2 * MIB) }));
  await client.expect("50 02 00 07");
  client.send("62 02 00 07");
  await client.expect("70 02 00 07");
});

it("the log names client, topic, cause and size, once for each cause", async () => {
  const client = await open(4);
  for (let i = 0; i < 50; i += 1) {
    client.send(publishPacket(4, 0, 0, { topic: "cam/1", payload: Buffer.alloc(MIB + 1 + i) }));
    client.send(publishPacket(4, 0, 0, { topic: "$SYS/x", payload: "x" }));
  }
  await client.expectNothing();
  expect(lines).toEqual([
    {
      clientId: "culprit",
      code: "payload_too_large",
      detail: expect.stringContaining("--max-payload-bytes"),
      topic: "cam/1",
      payloadBytes: MIB + 1,
    },
    expect.objectContaining({ clientId: "culprit", code: "invalid_topic", topic: "$SYS/x" }),
  ]);
});
