/** Tests MQTT 5.0 PUBLISH and its acknowledgements (3.3 to 3.7), byte for byte, from one client to another. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { bytes, RawClient, subscribePacket as subscribe4 } from "./support/raw-client.ts";
import { countLetters, startMqtt, type TestServer } from "./support/server.ts";
import { connack, connected, connectPacket, publish, publishPacket, subscribe } from "./support/v5.ts";

let server: TestServer;
let publisher: RawClient;
let subscriber: RawClient;
beforeEach(async () => {
  server = await startMqtt();
  publisher = await connected(server.port, "publisher");
  subscriber = await connected(server.port, "subscriber");
});
afterEach(async () => {
  server.broker.refusal = null;
  await server.close();
});

describe("quality of service (4.3)", () => {
  it("QoS 0 is delivered without an acknowledgement", async () => {
    await subscribe(subscriber, "a", 2);
    publisher.send(publishPacket("a", "hi"));
    await subscriber.expect(publishPacket("a", "hi"));
    await publisher.expectNothing();
  });

  it("QoS 1 is acknowledged with PUBACK in both directions", async () => {
    await subscribe(subscriber, "a", 2);
    publisher.send(publishPacket("a", "hi", { id: 0x1234 }));
    await publisher.expect("40 02 12 34");
    await subscriber.expect(publishPacket("a", "hi", { id: 1 }));
    subscriber.send("40 02 00 01");
    await subscriber.expectNothing();
  });

  it("QoS 2 uses the four-packet exchange in both directions", async () => {
    await subscribe(subscriber, "a", 2);
    publisher.send(publishPacket("a", "hi", { id: 0x1234, qos: 2 }));
    await publisher.expect("50 02 12 34");
    publisher.send("62 02 12 34");
    await publisher.expect("70 02 12 34");
    await subscriber.expect(publishPacket("a", "hi", { id: 1, qos: 2 }));
    subscriber.send("50 02 00 01");
    await subscriber.expect("62 02 00 01");
    subscriber.send("70 02 00 01");
    await subscriber.expectNothing();
  });

  it("a QoS 2 message is stored once, however often it is resent before PUBREL (MQTT-4.3.3-10)", async () => {
    await subscribe(subscriber, "a", 0);
    for (const dup of [false, true, true]) {
      publisher.send(publishPacket("a", "hi", { id: 7, qos: 2, dup }));
      await publisher.expect("50 02 00 07");
    }
    publisher.send("62 02 00 07");
    await publisher.expect("70 02 00 07");
    publisher.send(publishPacket("a", "again", { id: 7, qos: 2 }));
    await publisher.expect("50 02 00 07");
    await subscriber.expect(publishPacket("a", "hi"));
    await subscriber.expect(publishPacket("a", "again"));
    await subscriber.expectNothing();
  });

  it("PUBREL for an unused identifier gets a successful PUBCOMP (3.7.2.1)", async () => {
    publisher.send("62 02 12 34");
    await publisher.expect("70 02 12 34");
  });

  it("PUBREC for an unused identifier gets a PUBREL with 0x92 (3.6.2.1)", async () => {
    subscriber.send("50 02 12 34");
    await subscriber.expect("62 03 12 34 92");
  });

  it("PUBREC with an error for an unused identifier is ignored (4.3.3)", async () => {
    subscriber.send("50 03 12 34 80");
    await subscriber.expectNothing();
  });

  it.each([
    ["PUBREC of a QoS 1 message", 1, "50 02 00 01"],
    ["PUBCOMP of a QoS 1 message", 1, "70 02 00 01"],
    ["PUBACK of a QoS 2 message", 2, "40 02 00 01"],
    ["PUBCOMP of a QoS 2 message before its PUBREC", 2, "70 02 00 01"],
  ] as const)("%s is a protocol error (4.3, 4.13)", async (_what, qos, script) => {
    await subscribe(subscriber, "a", 2);
    publisher.send(publishPacket("a", "hi", { id: 1, qos }));
    await subscriber.expect(publishPacket("a", "hi", { id: 1, qos }));
    subscriber.send(script);
    await subscriber.expect("e0 01 82");
    await subscriber.expectClosed();
  });

  it("after PUBREC, a repeated PUBREC is allowed but a PUBACK is a protocol error (4.3.3)", async () => {
    await subscribe(subscriber, "a", 2);
    publisher.send(publishPacket("a", "hi", { id: 1, qos: 2 }));
    await subscriber.expect(publishPacket("a", "hi", { id: 1, qos: 2 }));
    for (let i = 0; i < 2; i += 1) {
      subscriber.send("50 02 00 01");
      await subscriber.expect("62 02 00 01");
    }
    subscriber.send("40 02 00 01");
    await subscriber.expect("e0 01 82");
  });

  it("an error code in PUBREC or PUBACK ends the exchange (3.5.2.1)", async () => {
    await subscribe(subscriber, "a", 2);
    await publish(publisher, "a", "one");
    await subscriber.expect(publishPacket("a", "one", { id: 1 }));
    subscriber.send("40 03 00 01 87");
    publisher.send(publishPacket("a", "two", { id: 2, qos: 2 }));
    await publisher.expect("50 02 00 02");
    await subscriber.expect(publishPacket("a", "two", { id: 2, qos: 2 }));
    subscriber.send("50 03 00 02 80");
    await subscriber.expectNothing();
  });

  it("a message is delivered at the lower of the published and the granted QoS (3.8.4)", async () => {
    await subscribe(subscriber, "a", 1);
    publisher.send(publishPacket("a", "hi", { id: 9, qos: 2 }));
    await publisher.expect("50 02 00 09");
    await subscriber.expect(publishPacket("a", "hi", { id: 1 }));
  });
});

describe("a rejected publish", () => {
  it.each([
    ["a reserved topic", publishPacket("$SYS/x", "b", { id: 5 }), "40 03 00 05 90"],
    [
      "a topic that is too deep",
      publishPacket("/".repeat(limits.topicLevelsMax), "b", { id: 5 }),
      "40 03 00 05 90",
    ],
    ["a reserved topic at QoS 2", publishPacket("$SYS/x", "b", { id: 5, qos: 2 }), "50 03 00 05 90"],
    [
      "invalid UTF-8 in a payload that is marked as UTF-8 (3.3.2.3.2)",
      publishPacket("a", Buffer.from([0xff]), { id: 5, properties: "01 01" }),
      "40 03 00 05 99",
    ],
  ])("with %s gets a reason code, and the connection stays open", async (_what, packet, refusal) => {
    publisher.send(packet);
    await publisher.expect(refusal);
    await publisher.expectNothing();
  });

  it("at QoS 0 becomes a dead letter", async () => {
    const before = countLetters(server);
    publisher.send(publishPacket("$SYS/x", "b"));
    await publisher.expectNothing();
    await expect.poll(() => countLetters(server)).toBe(before + 1);
  });

  it("gets the closest reason code for the broker's error (3.4.2.1)", async () => {
    server.broker.refusal = "disk_full";
    publisher.send(publishPacket("a", "b", { id: 5 }));
    await publisher.expect("40 03 00 05 97");
    publisher.send(publishPacket("a", "b", { id: 6, qos: 2 }));
    await publisher.expect("50 03 00 06 97");
    // The message was not accepted, but its PUBREL still gets a PUBCOMP.
    publisher.send("62 02 00 06");
    await publisher.expect("70 02 00 06");
  });

  it.each([
    ["no_leader", 1],
    ["not_ready", 2],
    ["overloaded", 1],
  ] as const)(
    "with the retryable error %s at QoS %i closes the connection, so that the client resends it (MQTT-4.4.0-2)",
    async (code, qos) => {
      server.broker.refusal = code;
      publisher.send(publishPacket("a", "b", { id: 5, qos }));
      const said = await publisher.takePacket();
      // 0x89 is Server busy.
      expect([said[0], said[2]]).toEqual([0xe0, 0x89]);
    },
  );
});

describe("the reason string in PUBACK (3.4.2.2)", () => {
  const connect = (properties: string): Buffer =>
    bytes(
      `10 ${properties === "" ? "0f" : "14"} 00 04 'MQTT' 05 02 00 3c ${properties === "" ? "00" : `05 ${properties}`} 00 02 'ab'`,
    );

  async function refused(properties: string): Promise<Buffer> {
    const client = await RawClient.open(server.port);
    client.send(connect(properties));
    await client.expect(connack(0));
    server.broker.refusal = "disk_full";
    client.send(publishPacket("a", "b", { id: 5 }));
    return client.takePacket();
  }

  it("is sent by default", async () => {
    const puback = await refused("");
    expect(puback.subarray(2, 5)).toEqual(bytes("00 05 97"));
    expect(puback[6]).toBe(0x1f);
    expect(puback.subarray(9).toString()).toMatch(/^the disk is full/);
  });

  it("is omitted if it would exceed the client's maximum packet size (MQTT-3.4.2-2)", async () => {
    expect(await refused("27 00 00 00 20")).toEqual(bytes("40 03 00 05 97"));
  });
});

it("a publish with an unknown outcome gets DISCONNECT instead of PUBACK, so that the client resends it", async () => {
  server.broker.refusal = "outcome_unknown";
  publisher.send(publishPacket("a", "b", { id: 5 }));
  await publisher.expect("e0 01 80");
  await publisher.expectClosed();
});

describe("properties (3.3.2.3)", () => {
  it("are forwarded unchanged and in order (MQTT-3.3.2-4, 3.3.2-15 to 3.3.2-18)", async () => {
    await subscribe(subscriber, "a", 0);
    const forwarded =
      "26 00 01 'z' 00 01 '1' 01 01 08 00 03 'r/1' 09 00 02 00 ff 26 00 01 'a' 00 01 '2' 26 00 01 'z' 00 00";
    await publish(publisher, "a", "hi", { properties: forwarded });
    await subscriber.expect(publishPacket("a", "hi", { properties: forwarded }));
  });

  it("are forwarded with the content type and the remaining expiry, but no topic alias (MQTT-3.3.2-6, 3.3.2-20)", async () => {
    await subscribe(subscriber, "a", 0);
    await publish(publisher, "a", "hi", {
      properties: "26 00 01 'z' 00 01 '1' 02 00 00 00 0a 03 00 03 'a/b' 23 00 07 01 01",
    });
    await subscriber.expect(
      publishPacket("a", "hi", { properties: "02 00 00 00 0a 03 00 03 'a/b' 26 00 01 'z' 00 01 '1' 01 01" }),
    );
  });

  it("are forwarded even if the only one is a Payload Format Indicator of 0 (3.3.2.3.2)", async () => {
    await subscribe(subscriber, "a", 0);
    await publish(publisher, "a", "hi", { properties: "01 00" });
    await subscriber.expect(publishPacket("a", "hi", { properties: "01 00" }));
  });

  it("are dropped for a 3.1.1 subscriber, and are empty for a 3.1.1 publisher", async () => {
    const older = await RawClient.connected(server.port, "older");
    older.send(subscribe4(1, 0, "a"));
    await older.expect("90 03 00 01 00");
    await publish(publisher, "a", "hi", { properties: "01 01 26 00 01 'a' 00 01 'b'" });
    await older.expect("30 05 00 01 'a' 'hi'");
    await subscribe(subscriber, "b", 0);
    older.send("30 05 00 01 'b' 'yo'");
    await subscriber.expect(publishPacket("b", "yo"));
  });

  it("an expired message is not delivered, and others carry their remaining expiry (MQTT-3.3.2-5, 3.3.2-6)", async () => {
    await publish(publisher, "a", "short", { retain: true, properties: "02 00 00 00 02" });
    await publish(publisher, "b", "long", { retain: true, properties: "02 00 00 00 0a" });
    server.broker.timeMs += 3_000;
    await subscribe(subscriber, "+", 0);
    await subscriber.expect(publishPacket("b", "long", { retain: true, properties: "02 00 00 00 07" }));
    await subscriber.expectNothing();
  });
});

describe("topic aliases (3.3.2.3.4)", () => {
  it("of the client resolve to their topics, and can be redefined", async () => {
    await subscribe(subscriber, "#", 0);
    await publish(publisher, "a", "1", { properties: "23 00 01" });
    await publish(publisher, "", "2", { properties: "23 00 01" });
    await publish(publisher, "b", "3", { properties: "23 00 01" });
    await publish(publisher, "c", "4", { properties: "23 00 40" });
    await publish(publisher, "", "5", { properties: "23 00 01" });
    await publish(publisher, "", "6", { properties: "23 00 40" });
    for (const [topic, payload] of ["a1", "a2", "b3", "c4", "b5", "c6"]) {
      await subscriber.expect(publishPacket(topic ?? "", payload ?? ""));
    }
  });

  it("of one connection are unknown on another (MQTT-3.3.2-7)", async () => {
    await publish(publisher, "a", "1", { properties: "23 00 01" });
    subscriber.send(publishPacket("", "2", { properties: "23 00 01" }));
    await subscriber.expect("e0 01 82");
    await subscriber.expectClosed();
  });

  it("of the server stay within the client's Topic Alias Maximum (MQTT-3.1.2-26)", async () => {
    const thrifty = await connected(server.port, "thrifty", { properties: "22 00 01" });
    await subscribe(thrifty, "#", 0);
    await publish(publisher, "a", "1");
    await thrifty.expect(publishPacket("a", "1", { properties: "23 00 01" }));
    await publish(publisher, "b", "2");
    await thrifty.expect(publishPacket("b", "2"));
    await publish(publisher, "a", "3");
    await thrifty.expect(publishPacket("", "3", { properties: "23 00 01" }));
  });
});

describe("delivery to a client", () => {
  it("waits at its Receive Maximum until an acknowledgement arrives (MQTT-3.3.4-7, 3.3.4-9)", async () => {
    const slow = await connected(server.port, "slow", { properties: "21 00 02" });
    await subscribe(slow, "#", 2);
    for (const payload of ["1", "2", "3"]) await publish(publisher, "a", payload);
    await slow.expect(publishPacket("a", "1", { id: 1 }));
    await slow.expect(publishPacket("a", "2", { id: 2 }));
    await slow.expectNothing();
    slow.send("40 02 00 02");
    await slow.expect(publishPacket("a", "3", { id: 3 }));
    slow.send("40 02 00 01 40 02 00 03");
    publisher.send(publishPacket("a", "4", { id: 4, qos: 2 }));
    await publisher.expect("50 02 00 04");
    await slow.expect(publishPacket("a", "4", { id: 4, qos: 2 }));
    slow.send("50 02 00 04");
    await slow.expect("62 02 00 04");
  });

  it("skips a message above its Maximum Packet Size (MQTT-3.1.2-24, 3.1.2-25)", async () => {
    const small = await connected(server.port, "small", { properties: "27 00 00 00 14" });
    await subscribe(small, "#", 1);
    await publish(publisher, "a", "x".repeat(14));
    await publish(publisher, "a", "x".repeat(12));
    await small.expect(publishPacket("a", "x".repeat(12), { id: 2 }));
    await small.expectNothing();
  });
});

it("the server sends one PUBLISH per identifier of overlapping subscriptions, each at its own QoS (MQTT-3.3.4-2 to 3.3.4-5)", async () => {
  await subscribe(subscriber, "a/+", 1, "0b 01");
  await subscribe(subscriber, "a/#", 0, "0b 80 01");
  await subscribe(subscriber, "a/b", 0);
  await publish(publisher, "a/b", "hi");
  await subscriber.expect(publishPacket("a/b", "hi", { properties: "0b 80 01" }));
  await subscriber.expect(publishPacket("a/b", "hi", { id: 1, properties: "0b 01" }));
  await subscriber.expect(publishPacket("a/b", "hi"));
  await publish(publisher, "a", "yo");
  await subscriber.expect(publishPacket("a", "yo", { properties: "0b 80 01" }));
});

it("the server sends one PUBLISH per subscription when several share an identifier (3.3.4)", async () => {
  for (const filter of ["a/+", "a/b", "+/b"]) await subscribe(subscriber, filter, 0, "0b 07");
  await publish(publisher, "a/b", "hi");
  for (const _ of [1, 2, 3]) await subscriber.expect(publishPacket("a/b", "hi", { properties: "0b 07" }));
});

it("the server forgets the topic aliases that it assigned when the client reconnects (MQTT-3.3.2-7)", async () => {
  await publish(publisher, "a", "1", { properties: "23 00 01" });
  publisher.send("e0 00");
  await publisher.expectClosed();
  const again = await RawClient.open(server.port);
  again.send(connectPacket("publisher"));
  await again.takePacket();
  again.send(publishPacket("", "2", { properties: "23 00 01" }));
  await again.expect("e0 01 82");
});
