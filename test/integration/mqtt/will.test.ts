/** Tests that a will is published whenever a connection ends without DISCONNECT (MQTT 3.1.1, 3.1.2.5). */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { until } from "../../support/until.ts";
import {
  connectWithWill,
  packet,
  publishPacket,
  RawClient,
  subscribePacket,
  text,
} from "./support/raw-client.ts";
import { countLetters, startMqtt, type TestServer } from "./support/server.ts";

let server: TestServer;
let watcher: RawClient;
let mortal: RawClient;

async function watch(on: TestServer): Promise<void> {
  watcher = await RawClient.connected(on.port, "watcher");
  watcher.send(subscribePacket(1, 1, "wills/#"));
  await watcher.expect("90 03 00 01 01");
}

async function connectMortal(on: TestServer, flags?: number): Promise<void> {
  mortal = await RawClient.open(on.port);
  mortal.send(connectWithWill("mortal", "wills/m", "gone", flags));
  await mortal.expect("20 02 00 00");
}

const WILL_AT_QOS_0 = "30 0d 00 07 'wills/m' 'gone'";

beforeEach(async () => {
  server = await startMqtt();
  await watch(server);
  await connectMortal(server);
});
afterEach(() => server.close());

it("the will is published when the connection breaks (MQTT-3.1.2-8)", async () => {
  mortal.drop();
  await watcher.expect(WILL_AT_QOS_0);
});

it("the will is published after a protocol error (MQTT-3.1.2-8)", async () => {
  mortal.send("c1 00");
  await mortal.expectClosed();
  await watcher.expect(WILL_AT_QOS_0);
});

it("the will is published when another connection takes the client id (MQTT-3.1.4-2)", async () => {
  await RawClient.connected(server.port, "mortal");
  await watcher.expect(WILL_AT_QOS_0);
});

it("the will is published when an operator disconnects the client", async () => {
  server.mqttServer.kick("mortal");
  await watcher.expect(WILL_AT_QOS_0);
});

it("the will is not published after DISCONNECT (MQTT-3.14.4-3)", async () => {
  mortal.send("e0 00");
  await mortal.expectClosed();
  await watcher.expectNothing();
  await until(() => server.broker.state.sessions.byClientId("mortal") === undefined);
  expect(server.broker.store.messages).toEqual([]);
});

it.each(["ends", "breaks"])(
  "when the connection %s right after a burst and DISCONNECT, the burst is stored and the will is not",
  async (how) => {
    const total = 3 * limits.publishesInFlightMax;
    const burst = Array.from({ length: total }, (_, i) => publishPacket("burst", String(i)));
    mortal.send(Buffer.concat([...burst, Buffer.from([0xe0, 0])]));
    if (how === "ends") await mortal.leave();
    else mortal.dropWhenSent();
    await until(() => server.broker.state.sessions.byClientId("mortal") === undefined);
    expect(server.broker.store.messages.map(({ topic }) => topic.name)).toEqual(burst.map(() => "burst"));
    await watcher.expectNothing();
  },
);

it("a will for a reserved topic is accepted in CONNECT, and becomes a dead letter", async () => {
  const bridge = await RawClient.open(server.port);
  bridge.send(connectWithWill("bridge", "$SYS/broker/uptime", "0"));
  await bridge.expect("20 02 00 00");
  bridge.drop();
  await until(() => server.broker.state.sessions.byClientId("bridge") === undefined);
  expect(server.broker.store.messages).toHaveLength(1);
  expect(countLetters(server)).toBe(1);
});

it("the will is published once when a protocol error and a close coincide", async () => {
  mortal.send("c1 00");
  await mortal.expectClosed();
  mortal.drop();
  await watcher.expect(WILL_AT_QOS_0);
  await watcher.expectNothing();
});

it("the will is published with its QoS and its RETAIN flag (MQTT-3.1.2-16, 3.1.2-17)", async () => {
  mortal.send("e0 00");
  await mortal.expectClosed();
  await connectMortal(server, 0x2e);
  mortal.drop();
  await watcher.expect("32 0f 00 07 'wills/m' 00 01 'gone'");
  const late = await RawClient.connected(server.port, "late");
  late.send(subscribePacket(1, 0, "wills/m"));
  await late.expect("90 03 00 01 00 31 0d 00 07 'wills/m' 'gone'");
});

it("a will with an empty payload is published", async () => {
  const silent = await RawClient.open(server.port);
  silent.send(packet(0x10, text("MQTT"), Buffer.from([4, 6, 0, 0]), text("s"), text("wills/s"), text("")));
  await silent.expect("20 02 00 00");
  silent.drop();
  await watcher.expect("30 09 00 07 'wills/s'");
});

it("the will is still published if the node at first rejects the command that closes the session", async () => {
  server.broker.refusal = "overloaded";
  mortal.send("c1 00");
  await mortal.expectClosed();
  await watcher.expectNothing();
  server.broker.refusal = null;
  await watcher.expect(WILL_AT_QOS_0);
  await watcher.expectNothing();
});

describe("the keep-alive timeout", () => {
  it("does not expire while a large message arrives over a slow link", async () => {
    const clock = new ManualClock();
    const slow = await startMqtt({ clock });
    mortal = await RawClient.open(slow.port);
    const connect = connectWithWill("mortal", "wills/m", "gone");
    connect[11] = 10;
    mortal.send(connect);
    await mortal.expect("20 02 00 00");
    const other = await RawClient.connected(slow.port, "other");
    const large = publishPacket("large", Buffer.alloc(8_000), 1);
    for (let at = 0; at < large.length; at += 1_000) {
      mortal.send(large.subarray(at, at + 1_000));
      // After this round trip, the server has also read what was sent on the first connection.
      await other.expectNothing();
      clock.advance(7_000);
    }
    await mortal.expect("40 02 00 01");
    await slow.close();
  });

  it("expires after 1.5 times the keep-alive, and the will is published (MQTT-3.1.2-24)", async () => {
    const clock = new ManualClock();
    const quiet = await startMqtt({ clock });
    await watch(quiet);
    mortal = await RawClient.open(quiet.port);
    const connect = connectWithWill("mortal", "wills/m", "gone");
    connect[11] = 10;
    mortal.send(connect);
    await mortal.expect("20 02 00 00");
    clock.advance(15_001);
    await mortal.expectClosed();
    await watcher.expect(WILL_AT_QOS_0);
    expect(quiet.metrics.of("refused keep_alive_timeout")).toBe(1);
    await quiet.close();
  });
});
