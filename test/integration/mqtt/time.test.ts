/** Tests the CONNECT timeout and the keep-alive (MQTT 3.1.1, 3.1.2.10). */
import { Duplex } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { afterEach, beforeEach, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { until } from "../../support/until.ts";
import { connectPacket, RawClient } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";

const CONNECTIONS_MAX = 10;

let clock: ManualClock;
let server: TestServer;
beforeEach(async () => {
  clock = new ManualClock();
  server = await startMqtt({ clock, connectionsMax: CONNECTIONS_MAX });
});
afterEach(() => server.close());

/** Attaches an in-memory stream, whose bytes reach the server without network delay. */
function stranger(): Duplex {
  const stream = new Duplex({ read: () => undefined, write: (_bytes, _encoding, done) => done() });
  server.mqttServer.attach(stream, "a slow line");
  return stream;
}

it("a connection that sends nothing is closed at the CONNECT timeout", async () => {
  const client = await RawClient.open(server.port);
  await until(() => clock.nextTimerMs !== null);
  clock.advance(limits.connectTimeoutMs - 1);
  expect(server.metrics.of("refused connect_timeout")).toBe(0);
  clock.advance(1);
  await client.expectClosed();
  expect(server.metrics.of("refused connect_timeout")).toBe(1);
});

it.each([8_000, 29_000])("a client that takes %i ms to send its first byte is accepted", async (ms) => {
  const client = await RawClient.open(server.port);
  await until(() => clock.nextTimerMs !== null);
  clock.advance(ms);
  client.send(connectPacket("modem"));
  await client.expect("20 02 00 00");
});

it("a CONNECT that keeps arriving on a slow link is accepted, however long it takes", async () => {
  const line = stranger();
  const connect = connectPacket("slow");
  for (const byte of connect) {
    line.push(Buffer.of(byte));
    await setImmediate();
    clock.advance(10_000);
  }
  await until(() => server.mqttServer.clients().length === 1);
  expect(connect.length * 10_000).toBeGreaterThan(3 * limits.connectTimeoutMs);
  expect(server.metrics.of("refused connect_timeout")).toBe(0);
  line.destroy();
});

it("when too many connections have not yet sent CONNECT, they time out sooner to make room for other clients", async () => {
  const full = CONNECTIONS_MAX + limits.handshakesMax;
  const lines = Array.from({ length: full }, stranger);
  const refused = await RawClient.open(server.port);
  await refused.expectClosed();
  clock.advance(limits.stormConnectTimeoutMs + limits.closeLingerMs);
  expect(server.metrics.of("refused connect_timeout")).toBe(CONNECTIONS_MAX);
  await until(() => lines.filter(({ closed }) => closed).length === CONNECTIONS_MAX);
  await RawClient.connected(server.port, "later");
  for (const line of lines) line.destroy();
});

it("pings keep a client connected, and silence for 1.5 times the keep-alive disconnects it (MQTT-3.1.2-24)", async () => {
  const client = await RawClient.connected(server.port, "alive", 10);
  for (let i = 0; i < 5; i += 1) {
    clock.advance(14_900);
    await client.expectNothing();
  }
  clock.advance(14_900);
  expect(server.mqttServer.clients().length).toBe(1);
  clock.advance(200);
  await client.expectClosed();
  expect(server.metrics.of("refused keep_alive_timeout")).toBe(1);
});

it("a few bytes of an incomplete packet do not reset the keep-alive timer", async () => {
  const client = await RawClient.connected(server.port, "trickle", 10);
  client.send("30 7f 00");
  clock.advance(14_900);
  client.send("00");
  clock.advance(200);
  await client.expectClosed();
  expect(server.metrics.of("refused keep_alive_timeout")).toBe(1);
});

it("a keep-alive of 0 disables the timeout", async () => {
  const client = await RawClient.connected(server.port, "patient", 0);
  expect(clock.nextTimerMs).toBeNull();
  clock.advance(1_000_000_000);
  await client.expectNothing();
  client.send("c0 00");
  await client.expect("d0 00");
});

it("the keep-alive does not expire while the server has paused reading from the client", async () => {
  const client = await RawClient.connected(server.port, "held", 10);
  server.broker.turns.stop();
  client.send("30 04 00 01 61 31 c0 00");
  await expect.poll(() => server.broker.turns.waiting).toBe(1);
  clock.advance(60_000);
  expect(server.mqttServer.clients().length).toBe(1);
  server.broker.turns.resume();
  await client.expect("d0 00");
  clock.advance(15_001);
  await client.expectClosed();
});
