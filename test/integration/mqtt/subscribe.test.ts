/** Tests SUBSCRIBE, UNSUBSCRIBE and delivery (MQTT 3.1.1, 3.8 to 3.11 and 4.7), byte for byte. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { publishOf } from "../../unit/commands/arbitrary-command.ts";
import { publishPacket, RawClient, subscribePacket } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";

let server: TestServer;
let client: RawClient;
let publisher: RawClient;
beforeEach(async () => {
  server = await startMqtt();
  client = await RawClient.connected(server.port, "subscriber");
  publisher = await RawClient.connected(server.port, "publisher");
});
afterEach(() => server.close());

async function subscribe(id: number, qos: number, ...filters: string[]): Promise<void> {
  client.send(subscribePacket(id, qos, ...filters));
  const granted = filters.map(() => qos);
  await client.expect(Buffer.from([0x90, 2 + filters.length, 0, id, ...granted]));
}

/** The filters of the only subscriber. */
function subscribed(): readonly string[] {
  return (
    server.mqttServer
      .clients()
      .find(({ id }) => id === "subscriber")
      ?.view().subscriptions ?? []
  );
}

describe("SUBACK", () => {
  const tooDeep = Array.from({ length: limits.topicLevelsMax + 1 }, () => "a").join("/");
  const rows: readonly (readonly [string, readonly [string, number][], string])[] = [
    [
      "grants what was asked for, in order (MQTT-3.8.4-5)",
      [
        ["a", 1],
        ["b", 0],
        ["c/+", 1],
      ],
      "90 05 00 01 01 00 01",
    ],
    ["grants QoS 2", [["a", 2]], "90 03 00 01 02"],
    ["refuses a filter that is too deep", [[tooDeep, 1]], "90 03 00 01 80"],
    ["grants $ topics", [["$SYS/#", 0]], "90 03 00 01 00"],
    [
      "grants a filter that is repeated in one packet each time (MQTT-3.8.4-3)",
      [
        ["a", 0],
        ["a", 1],
      ],
      "90 04 00 01 00 01",
    ],
  ];
  it.each(rows)("%s", async (_what, filters, suback) => {
    const body = filters.flatMap(([filter, qos]) => {
      const utf8 = Buffer.from(filter);
      return [Buffer.from([utf8.length >> 8, utf8.length & 255]), utf8, Buffer.from([qos])];
    });
    const length = 2 + body.reduce((sum, part) => sum + part.length, 0);
    const header = length < 128 ? [length] : [(length & 127) | 128, length >> 7];
    client.send(Buffer.concat([Buffer.from([0x82, ...header, 0, 1]), ...body]));
    await client.expect(suback);
    await client.expectNothing();
  });
});

describe("a message is delivered", () => {
  it("at QoS 0 without a packet id (MQTT-2.3.1-5)", async () => {
    await subscribe(1, 0, "a/b");
    await publisher.publish("a/b", "hi");
    await client.expect("30 07 00 03 'a/b' 'hi'");
  });

  it("at QoS 1 with a non-zero packet id that is not in use (MQTT-2.3.1-1, 2.3.1-4)", async () => {
    await subscribe(1, 1, "a/b");
    await publisher.publish("a/b", "one");
    await publisher.publish("a/b", "two");
    await client.expect("32 0a 00 03 'a/b' 00 01 'one' 32 0a 00 03 'a/b' 00 02 'two'");
    client.send("40 02 00 01");
    await publisher.publish("a/b", "three");
    await client.expect("32 0c 00 03 'a/b' 00 03 'three'");
  });

  it("at the lower of its own QoS and the subscription's (3.8.4)", async () => {
    await subscribe(1, 1, "a");
    publisher.send(publishPacket("a", "zero"));
    await client.expect("30 07 00 01 'a' 'zero'");
    await subscribe(2, 0, "a");
    await publisher.publish("a", "one");
    await client.expect("30 06 00 01 'a' 'one'");
  });

  it("without the RETAIN flag when it is live (MQTT-3.3.1-9)", async () => {
    await subscribe(1, 0, "a");
    await publisher.publish("a", "x", 1, 1);
    await client.expect("30 04 00 01 'a' 'x'");
  });

  it("once, at the highest QoS, when several filters match (MQTT-3.3.5-1)", async () => {
    await subscribe(1, 0, "a/#");
    await subscribe(2, 1, "a/+");
    await publisher.publish("a/b", "x");
    await publisher.publish("a", "y");
    await client.expect("32 08 00 03 'a/b' 00 01 'x' 30 04 00 01 'a' 'y'");
    await client.expectNothing();
  });

  it("in the order in which it was committed (MQTT-4.6.0-5)", async () => {
    await subscribe(1, 1, "#");
    publisher.send(
      Buffer.concat(Array.from({ length: 300 }, (_, i) => publishPacket(`t/${i % 7}`, `${i}`, i + 1))),
    );
    for (let i = 0; i < 300; i += 1) {
      const received = await client.takePacket();
      expect(received.subarray(9).toString()).toBe(`${i}`);
      expect(received.readUInt16BE(7)).toBe(i + 1);
    }
  });

  it("intact when its remaining length takes three bytes", async () => {
    const topic = `${"x".repeat(limits.topicBytesMax - 2)}é`;
    await subscribe(1, 1, "#");
    const payload = "p".repeat(20_000);
    await publisher.publish(topic, payload);
    const length = 2 + Buffer.byteLength(topic) + 2 + payload.length;
    await client.expect(Buffer.from([0x32, (length & 127) | 128, ((length >> 7) & 127) | 128, length >> 14]));
    await client.expect(Buffer.from([limits.topicBytesMax >> 8, limits.topicBytesMax & 255]));
    await client.expect(Buffer.concat([Buffer.from(topic), Buffer.from([0, 1]), Buffer.from(payload)]));
  });

  it("only if it has not expired", async () => {
    await subscribe(1, 0, "a");
    const outgoing = { contentType: "", qos: 1 as const, retain: false };
    const expired = {
      ...outgoing,
      payload: Buffer.from("old"),
      expiresAtMs: server.broker.timeMs,
      properties: new Uint8Array(0),
    };
    const fresh = {
      ...outgoing,
      payload: Buffer.from("new"),
      expiresAtMs: server.broker.timeMs + 1,
      properties: new Uint8Array(0),
    };
    const messages = [expired, fresh, expired];
    await server.broker.perform(publishOf("a", "", { messages }));
    await client.expect("30 06 00 01 'a' 'new'");
    await client.expectNothing();
    expect(server.metrics.of("messagesOut")).toBe(1);
  });

  it("and counted in the message and byte metrics", async () => {
    await subscribe(1, 0, "a");
    await publisher.publish("a", "xyz");
    await client.expect("30 06 00 01 'a' 'xyz'");
    expect([server.metrics.of("messagesOut"), server.metrics.of("bytesOut")]).toEqual([1, 8]);
  });
});

describe("wildcards (4.7)", () => {
  const rows: readonly (readonly [string, string, boolean])[] = [
    ["sport/tennis/player1/#", "sport/tennis/player1", true],
    ["sport/tennis/player1/#", "sport/tennis/player1/ranking", true],
    ["sport/#", "sport", true],
    ["#", "a/b/c", true],
    ["+", "finance", true],
    ["+", "/finance", false],
    ["/+", "/finance", true],
    ["+/+", "/finance", true],
    ["sport/+", "sport/", true],
    ["sport/+", "sport", false],
    ["sport/+/player1", "sport/tennis/player1", true],
    ["sport/+/player1", "sport/tennis/golf/player1", false],
    ["A", "a", false],
    ["praça/+", "praça/1", true],
  ];
  it.each(rows)("the filter %s matches the topic %s: %s", async (filter, topic, matches) => {
    await subscribe(1, 0, filter);
    await publisher.publish(topic, "x");
    await publisher.publish(topic, "y");
    if (matches) await client.expect(Buffer.concat([publishPacket(topic, "x"), publishPacket(topic, "y")]));
    else await client.expectNothing();
  });
});

describe("UNSUBSCRIBE", () => {
  it("gets an UNSUBACK, and stops later messages (MQTT-3.10.4-2, 3.10.4-4)", async () => {
    await subscribe(1, 0, "a", "b");
    client.send("a2 05 00 02 00 01 'a'");
    await client.expect("b0 02 00 02");
    await publisher.publish("a", "x");
    await publisher.publish("b", "y");
    await client.expect("30 04 00 01 'b' 'y'");
    expect(subscribed()).toEqual(["b"]);
  });

  it("gets an UNSUBACK for the last filter, for an unknown one and for several (MQTT-3.10.4-5)", async () => {
    await subscribe(1, 0, "a");
    client.send("a2 08 00 02 00 01 'a' 00 01 'z'");
    await client.expect("b0 02 00 02");
    client.send("a2 05 00 03 00 01 'a'");
    await client.expect("b0 02 00 03");
    await publisher.publish("a", "x");
    await client.expectNothing();
    await subscribe(4, 0, "a");
    await publisher.publish("a", "y");
    await client.expect("30 04 00 01 'a' 'y'");
  });

  it("compares filters character by character (MQTT-3.10.4-1)", async () => {
    await subscribe(1, 0, "a/+");
    client.send("a2 07 00 02 00 03 'a/b'");
    await client.expect("b0 02 00 02");
    expect(subscribed()).toEqual(["a/+"]);
  });
});

describe("a subscription", () => {
  it("creates no topic, and gets the first message when a publish creates it", async () => {
    await subscribe(1, 0, "made/later", "not/+", "$SYS/x");
    await client.expectNothing();
    expect(server.broker.topics.page("", null, 10)).toEqual([]);
    await publisher.publish("made/later", "x");
    await client.expect("30 0d 00 0a 'made/later' 'x'");
  });

  it("survives the deletion of its topic, and gets the messages of a new topic of that name", async () => {
    await subscribe(1, 1, "a");
    await publisher.publish("a", "x");
    await client.expect("32 06 00 01 'a' 00 01 'x'");
    await server.broker.perform({ kind: "delete-topic", topic: "a" });
    await publisher.publish("a", "y");
    await client.expect("32 06 00 01 'a' 00 02 'y'");
  });

  it("misses nothing when its topic is deleted and immediately created again", async () => {
    await server.broker.perform({ kind: "create-topic", topic: "a", retention: {}, ifMissing: false });
    await subscribe(1, 0, "a");
    const removed = server.broker.perform({ kind: "delete-topic", topic: "a" });
    server.broker.submit(publishOf("a", "y", {}, { qos: 0 }), () => undefined);
    await removed;
    await client.expect("30 04 00 01 'a' 'y'");
  });
});
