/**
 * Tests that a rejected message affects only itself (MQTT 5.0, 4.13.2). A 5.0 client gets the reason in PUBACK or
 * PUBREC, any other client's message becomes a dead letter, and later messages on the connection are stored.
 */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { ErrorCode } from "../../../src/base/errors.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { packet, RawClient, text } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";
import { connected, properties } from "./support/v5.ts";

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
  /** MQTT 5.0 properties, in the notation of `properties`. */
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

/** Returns the stored payloads, with "letter" in place of a dead letter. */
function published(): string[] {
  return server.broker.store.messages.map(({ topic, payload }) =>
    topic.name === "$dead/$schema" ? "letter" : Buffer.from(payload).toString(),
  );
}

const MIB = 1024 * 1024;
const longText = `26 00 01 'a' 00 ff '${"v".repeat(255)}'`;

const ALWAYS: readonly (readonly [string, Message, ErrorCode | string, number])[] = [
  ["that is one byte too large", { topic: "a", payload: Buffer.alloc(MIB + 1) }, "payload_too_large", 0x97],
  ["that is 20% too large", { topic: "a", payload: Buffer.alloc(1.2 * MIB) }, "payload_too_large", 0x97],
  ["that is 20 times too large", { topic: "a", payload: Buffer.alloc(20 * MIB) }, "payload_too_large", 0x97],
  ["to a topic that is too long", { topic: "a".repeat(1_025), payload: "x" }, "invalid_topic", 0x90],
  ["to a topic of 65,535 bytes", { topic: "a".repeat(65_535), payload: "x" }, "invalid_topic", 0x90],
  [
    "that is too large, to a topic of 64,000 bytes",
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
  ["to a reserved topic", { topic: "$SYS/x", payload: "x" }, "invalid_topic", 0x90],
];

const OF_5: typeof ALWAYS = [
  [
    "with invalid UTF-8 in a payload that is marked as UTF-8",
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
    "with too many properties and a payload at the size limit",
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
  it("at QoS 0 becomes a dead letter", async () => {
    const client = await open(level);
    client.send(publishPacket(level, 0, 0, message));
    client.send(publishPacket(level, 1, 1, { topic: "a", payload: "next" }));
    await client.expect("40 02 00 01");
    expect(published()).toEqual(["letter", "next"]);
    expect(server.metrics.of(`refused ${code}`)).toBe(1);
  });

  const kept = level === 5 ? ["next"] : ["letter", "next"];

  it("at QoS 1 does not hold up the next one", async () => {
    const client = await open(level);
    client.send(publishPacket(level, 1, 7, message));
    client.send(publishPacket(level, 1, 8, { topic: "a", payload: "next" }));
    await client.expect(level === 5 ? Buffer.from([0x40, 3, 0, 7, reason]) : "40 02 00 07");
    await client.expect("40 02 00 08");
    expect(published()).toEqual(kept);
    expect(server.metrics.of(`refused ${code}`)).toBe(1);
  });

  it("at QoS 2 leaves its identifier free for the next one", async () => {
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
    expect(published()).toEqual(kept);
  });
});

describe("an MQTT 5 publish that the broker rejects", () => {
  const level = 5;
  it.each([
    ["topic_not_found", 0x90],
    ["too_many_topics", 0x97],
    ["retained_full", 0x97],
    ["invalid_topic", 0x90],
  ] as const)(
    "with %s is logged, gets no positive acknowledgement, and the next one is stored",
    async (code, reason) => {
      const client = await open(level);
      server.broker.refusal = code;
      client.send(publishPacket(level, 1, 7, { topic: "a", payload: "x" }));
      client.send(publishPacket(level, 2, 8, { topic: "a", payload: "x" }));
      await client.expect(Buffer.from([0x40, 3, 0, 7, reason, 0x50, 3, 0, 8, reason]));
      server.broker.refusal = null;
      client.send("62 02 00 08");
      await client.expect("70 02 00 08");
      client.send(publishPacket(level, 1, 9, { topic: "a", payload: "next" }));
      await client.expect("40 02 00 09");
      expect(published()).toEqual(["next"]);
      expect(lines).toMatchObject([{ clientId: "culprit", code, topic: "a", payloadBytes: 1 }]);
    },
  );
});

it("an MQTT 3.1.1 publish that is neither stored nor a dead letter closes the connection unacknowledged", async () => {
  const client = await open(4);
  server.broker.refusal = "topic_not_found";
  client.send(publishPacket(4, 1, 7, { topic: "a", payload: "x" }));
  await client.expectClosed();
});

it("a topic alias is set even by a message that is too large (MQTT 5.0, 3.3.2.3.4)", async () => {
  const client = await open(5);
  client.send(publishPacket(5, 0, 0, { topic: "a/b", payload: Buffer.alloc(3 * MIB), own: "23 00 05" }));
  client.send(publishPacket(5, 1, 1, { topic: "", payload: "next", own: "23 00 05" }));
  await client.expect("40 02 00 01");
  expect(server.broker.store.messages.map(({ topic }) => topic.name)).toEqual(["$dead/$schema", "a/b"]);
});

it("a stored QoS 2 message that is resent with an oversized payload still gets a successful PUBREC (MQTT-4.3.3-9)", async () => {
  const client = await connected(server.port, "culprit", { flags: 0, properties: "11 00 00 0e 10" });
  client.send(publishPacket(5, 2, 7, { topic: "a", payload: "x" }));
  await client.expect("50 02 00 07");
  client.send(publishPacket(5, 2, 7, { topic: "a", payload: Buffer.alloc(2 * MIB) }));
  await client.expect("50 02 00 07");
  client.send("62 02 00 07");
  await client.expect("70 02 00 07");
});

it("rejected messages are logged once per cause, with the client, topic and size", async () => {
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
