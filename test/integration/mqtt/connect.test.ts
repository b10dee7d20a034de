/** Tests CONNECT and CONNACK (MQTT 3.1.1, sections 3.1 and 3.2), byte for byte. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { until } from "../../support/until.ts";
import {
  bytes,
  connectPacket,
  packet,
  publishPacket,
  RawClient,
  subscribePacket,
  text,
} from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";

let server: TestServer;
beforeEach(async () => {
  server = await startMqtt();
});
afterEach(() => server.close());

const ACCEPTED = "20 02 00 00";

describe("a CONNECT is accepted", () => {
  const conversations: readonly (readonly [string, string])[] = [
    ["a client id and a clean session", "10 0e 00 04 'MQTT' 04 02 00 3c 00 02 'ab'"],
    ["an empty client id with a clean session (MQTT-3.1.3-6)", "10 0c 00 04 'MQTT' 04 02 00 3c 00 00"],
    ["Clean Session 0 and no stored session (MQTT-3.2.2-3)", "10 0e 00 04 'MQTT' 04 00 00 3c 00 02 'ab'"],
    ["a user name and a password", "10 14 00 04 'MQTT' 04 c2 00 3c 00 02 'ab' 00 01 'u' 00 01 'p'"],
    ["an empty user name", "10 10 00 04 'MQTT' 04 82 00 3c 00 02 'ab' 00 00"],
    ["a will", "10 14 00 04 'MQTT' 04 06 00 3c 00 02 'ab' 00 01 't' 00 01 'w'"],
    ["a remaining length in more bytes than it needs", "10 8e 00 00 04 'MQTT' 04 02 00 3c 00 02 'ab'"],
    ["U+FFFD in the client id", "10 0f 00 04 'MQTT' 04 02 00 3c 00 03 ef bf bd"],
  ];
  it.each(conversations)("with %s", async (_what, connect) => {
    const client = await RawClient.open(server.port);
    client.send(connect);
    await client.expect(ACCEPTED);
    await client.expectNothing();
  });

  it("when it arrives one byte at a time", async () => {
    const client = await RawClient.open(server.port);
    for (const byte of connectPacket("slow")) {
      client.send(Buffer.from([byte]));
      await new Promise((resolve) => setImmediate(resolve));
    }
    await client.expect(ACCEPTED);
  });

  it("when other packets follow it before CONNACK (3.1.4)", async () => {
    const client = await RawClient.open(server.port);
    client.send(
      Buffer.concat([connectPacket("eager"), subscribePacket(1, 0, "a"), publishPacket("a", "x", 7)]),
    );
    await client.expect(`${ACCEPTED} 90 03 00 01 00`);
    const rest = [await client.takePacket(), await client.takePacket()];
    expect(rest.map((one) => one.toString("hex")).sort()).toEqual(["30040001" + "6178", "40020007"].sort());
  });

  it("without a client id, and each such client is assigned a unique one", async () => {
    await RawClient.connected(server.port, "");
    await RawClient.connected(server.port, "");
    const ids = server.mqttServer.clients().map(({ id }) => id);
    expect(new Set(ids).size).toBe(2);
    for (const id of ids) expect(id).toMatch(/^jangada-[a-z0-9]{20}$/);
  });
});

describe("a CONNECT is refused with a CONNACK and a closed connection", () => {
  const longId = "x".repeat(257);
  const conversations: readonly (readonly [string, string | Buffer, string, string])[] = [
    [
      "protocol level 3 under the name MQTT (MQTT-3.1.2-2)",
      "10 0e 00 04 'MQTT' 03 02 00 3c 00 02 'ab'",
      "20 02 00 01",
      "unsupported_protocol_version",
    ],
    [
      "a version older than 3.1 (MQTT-3.1.2-2)",
      "10 10 00 06 'MQIsdp' 02 02 00 3c 00 02 'ab'",
      "20 02 00 01",
      "unsupported_protocol_version",
    ],
    [
      "protocol level 4 under the name MQIsdp (MQTT-3.1.2-1)",
      "10 10 00 06 'MQIsdp' 04 02 00 3c 00 02 'ab'",
      "20 02 00 01",
      "unsupported_protocol_version",
    ],
    [
      "protocol level 3 with the bridge bit (MQTT-3.1.2-2)",
      "10 0e 00 04 'MQTT' 83 02 00 3c 00 02 'ab'",
      "20 02 00 01",
      "unsupported_protocol_version",
    ],
    [
      "protocol level 6, in the format of MQTT 5.0",
      "10 0f 00 04 'MQTT' 06 02 00 3c 00 00 02 'ab'",
      "20 03 00 84 00",
      "unsupported_protocol_version",
    ],
    [
      "an empty client id with Clean Session 0 (MQTT-3.1.3-8)",
      "10 0c 00 04 'MQTT' 04 00 00 3c 00 00",
      "20 02 00 02",
      "identifier_rejected",
    ],
    [
      "a client id with a control character",
      "10 0e 00 04 'MQTT' 04 02 00 3c 00 02 'a' 0a",
      "20 02 00 02",
      "identifier_rejected",
    ],
    ["a client id above the length limit", connectPacket(longId), "20 02 00 02", "identifier_rejected"],
  ];
  it.each(conversations)("for %s", async (_what, connect, connack, code) => {
    const client = await RawClient.open(server.port);
    client.send(connect);
    await client.expect(connack);
    await client.expectClosed();
    expect(server.metrics.of(`refused ${code}`)).toBe(1);
    expect(server.mqttServer.clients()).toEqual([]);
  });
});

describe("connections and clients", () => {
  it("a second connection with the same client id closes the first (MQTT-3.1.4-2)", async () => {
    const first = await RawClient.connected(server.port, "twin");
    const second = await RawClient.connected(server.port, "twin");
    await first.expectClosed();
    await second.expectNothing();
    expect(server.metrics.of("refused taken_over")).toBe(1);
    expect(server.mqttServer.clients().map(({ id }) => id)).toEqual(["twin"]);
  });

  it("a second CONNECT is a protocol violation (MQTT-3.1.0-2)", async () => {
    const client = await RawClient.connected(server.port, "a");
    client.send(connectPacket("a"));
    await client.expectClosed();
    expect(server.metrics.of("refused protocol_violation")).toBe(1);
  });

  it("a connection over the limit gets CONNACK 3, but a takeover is accepted", async () => {
    const small = await startMqtt({ connectionsMax: 1 });
    const first = await RawClient.connected(small.port, "a");
    const second = await RawClient.open(small.port);
    second.send(connectPacket("b"));
    await second.expect("20 02 00 03");
    await second.expectClosed();
    expect(small.metrics.of("refused too_many_connections")).toBe(1);
    await RawClient.connected(small.port, "a");
    await first.expectClosed();
    await small.close();
  });

  it("a client is listed while it is connected, and removed when it disconnects", async () => {
    const client = await RawClient.connected(server.port, "me");
    client.send(subscribePacket(1, 1, "b", "a/#"));
    await client.expect("90 04 00 01 01 01");
    const view = server.mqttServer.clients()[0]?.view();
    expect(view).toMatchObject({
      id: "me",
      edge: "mqtt",
      subscriptions: ["a/#", "b"],
      behind: false,
    });
    expect(server.mqttServer.clients()[0]?.backlog()).toBeNull();
    expect(view?.address).toMatch(/^127\.0\.0\.1:\d+$/);
    client.send("e0 00");
    await client.expectClosed();
    await until(() => server.mqttServer.clients().length === 0);
  });

  it("kick() disconnects a client, and returns false for an unknown id", async () => {
    const client = await RawClient.connected(server.port, "me");
    expect(server.mqttServer.kick("nobody")).toBe(false);
    expect(server.mqttServer.kick("me")).toBe(true);
    await client.expectClosed();
    expect(server.mqttServer.clients()).toEqual([]);
  });
});

it("the test helpers packet() and text() build the same bytes as connectPacket()", () => {
  expect(packet(0x10, text("MQTT"), bytes("04 02 00 00"), text("ab"))).toEqual(connectPacket("ab"));
});
