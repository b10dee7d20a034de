/** Many clients that come or go at once, under a clock that the test moves. */
import { once } from "node:events";
import { connect } from "node:net";
import { PassThrough } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { cachedDataVersionTag } from "node:v8";
import { expect, it, onTestFinished, vi } from "vitest";
import { createAdmissions } from "../../src/edges/listen/admission.js";
import { SocketBudget } from "../../src/edges/socket-budget.js";
import { limits } from "../../src/limits.js";
import { silentLogger } from "../../src/runtime/logger.js";
import { SparingLog } from "../../src/runtime/sparing-log.js";
import { ManualClock } from "../support/manual-clock.js";
import { until } from "../support/until.js";
import { startEdge } from "./support/edge.js";
import { connectPacket, publishPacket, RawClient } from "./support/raw-client.js";

function crowdOf(count: number, port: "plain" | "tls" = "plain") {
  const clock = new ManualClock();
  let head = 0;
  const warn = vi.fn();
  const log = new SparingLog({ ...silentLogger, warn }, clock);
  const perSecond = limits.admissionsPerSecond;
  const admission = createAdmissions({ clock, log, head: () => head, perSecond })[port];
  onTestFinished(() => admission.stop());
  head += 1;
  const entered: number[] = [];
  for (let nth = 0; nth < count; nth += 1) admission.add(() => entered.push(nth));
  /** Gives the number of connections that entered meanwhile. */
  const pass = (ms: number, isFlowing: boolean): number => {
    const before = entered.length;
    for (let left = ms; left > 0; left -= 1) {
      if (isFlowing) head += 1;
      clock.advance(1);
    }
    return entered.length - before;
  };
  return { clock, admission, entered, pass, warn };
}

it("while messages flow, as many as a node takes enter within a minute: the oldest first, later the newest", () => {
  const { entered, pass } = crowdOf(limits.connectionsMax);
  expect(entered).toHaveLength(5);
  pass(60_000, true);
  expect(entered.slice(0, 200)).toEqual([...Array(200).keys()]);
  expect(entered.slice(400).every((nth, at) => nth < (entered[399 + at] ?? 0))).toBe(true);
  expect(new Set(entered).size).toBe(limits.connectionsMax);
});

it.each([
  ["a quick one costs one turn", 2_000, 0.5, 50],
  ["a slow one costs more in a long line", 2_000, 11, 40],
  ["a slow one costs one turn in a short line", 480, 11, 50],
])("of handshakes, %s", (_, count, turns, expected) => {
  const { admission, entered, pass } = crowdOf(count, "tls");
  pass(6_800, true);
  expect(count - entered.length > 100).toBe(count > 1_000);
  admission.charge(turns * limits.tlsAdmissionMs);
  expect(Math.abs(pass(500, true) - expected)).toBeLessThanOrEqual(1);
});

it.each([
  ["plain", 400],
  ["tls", 100],
] as const)(
  "the pace of the %s port rises from an eighth to %i a second, anew for each crowd",
  (port, full) => {
    const { admission, entered, pass } = crowdOf(8 * full, port);
    const first = pass(500, true);
    expect(Math.abs(first - full / 16)).toBeLessThan(1);
    pass(5_500, true);
    expect(Math.abs(pass(1_000, true) - full)).toBeLessThanOrEqual(1);
    pass(15_000, true);
    expect(entered).toHaveLength(8 * full);
    for (let nth = 0; nth < full; nth += 1) admission.add(() => entered.push(nth));
    expect(pass(500, true)).toBe(first);
  },
);

it("the heap may grow further while a crowd waits", () => {
  // The tag changes with V8's flags.
  crowdOf(1_000).admission.stop();
  const usual = cachedDataVersionTag();
  const { pass } = crowdOf(1_000);
  expect(cachedDataVersionTag()).not.toBe(usual);
  pass(6_000, true);
  expect(cachedDataVersionTag()).toBe(usual);
});

it("a wait of over ten seconds is logged with its remedy", () => {
  expect(crowdOf(2_800).warn).not.toHaveBeenCalled();
  expect(crowdOf(2_900).warn.mock.calls).toEqual([
    [{ waiting: 2_801, perSecond: 400 }, expect.stringContaining("--admission-rate")],
  ]);
});

it("TLS devices that give up after 10 s and dial again still get in at the full pace", () => {
  const { clock, admission, pass } = crowdOf(0, "tls");
  const [patienceMs, handshakeMs] = [10_000, 300];
  let connected = 0;
  const dial = (): void => {
    const dueMs = clock.monotonicMs() + patienceMs;
    let leave = (): void => undefined;
    const cancelTimeout = clock.after(patienceMs, () => {
      leave();
      dial();
    });
    leave = admission.add(() => {
      if (clock.monotonicMs() + handshakeMs > dueMs) return;
      cancelTimeout();
      connected += 1;
    });
  };
  for (let device = 0; device < 3_000; device += 1) {
    dial();
    pass(3, true);
  }
  pass(26_000, true);
  expect(connected).toBe(3_000);
});

it("a second after the last message they enter one a turn, without waiting", () => {
  const { clock, entered, pass } = crowdOf(5_000);
  pass(1_050, false);
  const before = entered.length;
  for (let turns = 0; turns < 1_000; turns += 1) clock.turn();
  expect(entered).toHaveLength(before + 1_000);
});

it("a long turn is not made up for by a burst", () => {
  const { clock, entered } = crowdOf(1_000);
  clock.spend(500);
  for (let turns = 0; turns < 100; turns += 1) clock.advance(0);
  expect(entered).toHaveLength(10);
});

it.each([
  [limits.briefConnectionMs, 105],
  [limits.briefConnectionMs + 1, 5],
])("after 100 connections of %i ms have ended, %i have entered", (livedMs, count) => {
  const { admission, entered } = crowdOf(1_000);
  for (let left = 0; left < 100; left += 1) admission.left(livedMs);
  expect(entered).toHaveLength(count);
});

/** An edge on which messages flow, with no turn left and the next one due in a second. */
async function crowdedEdge(options = {}) {
  const clock = new ManualClock();
  const sockets = new SocketBudget(20);
  const server = await startEdge({ clock, sockets, admissionsPerSecond: 8, ...options });
  const publisher = await RawClient.connected(server.port, "publisher");
  let packetId = 0;
  const publish = async (): Promise<void> => {
    packetId += 1;
    publisher.send(publishPacket("a", "x", packetId));
    await publisher.expect(`40 02 00 0${packetId}`);
  };
  await publish();
  const others = await Promise.all([..."abcd"].map((id) => RawClient.connected(server.port, id)));
  return { clock, sockets, server, publish, clients: [publisher, ...others] };
}

it("a client waits for its turn, gets the turn of one that leaves, and is dropped by a stop", async () => {
  const { clock, sockets, server, publish, clients } = await crowdedEdge();
  const waiting: RawClient[] = [];
  for (const id of ["first", "second", "third"]) {
    waiting.push(await RawClient.open(server.port));
    waiting.at(-1)?.send(connectPacket(id));
  }
  await until(() => sockets.open === 8);
  await publish();
  expect(server.metrics.of("connections")).toBe(5);
  clock.advance(1_000);
  await waiting[0]?.expect("20 02 00 00");
  await clients[1]?.leave();
  await waiting[1]?.expect("20 02 00 00");
  const closed = server.close();
  await waiting[2]?.expectClosed();
  await closed;
  expect(server.metrics.of("connections")).toBe(7);
});

it.each([
  ["CONNECT", Buffer.alloc(0), 0],
  ["CONNECT and DISCONNECT", Buffer.from("e000", "hex"), 0],
  ["CONNECT and PUBLISH", publishPacket("b", "x", 1), 1],
])("a client that sends %s and leaves while it waits", async (_name, rest, entering) => {
  const { clock, sockets, server, publish, clients } = await crowdedEdge();
  // The length of this CONNECT takes two bytes.
  const bytes = Buffer.concat([connectPacket("x".repeat(200)), rest]);
  await once(connect(server.port, "127.0.0.1").end(bytes).resume(), "finish");
  for (let trips = 0; trips < 4; trips += 1) await publish();
  await until(() => sockets.open === 5 + entering);
  clock.advance(1_000);
  await until(() => server.metrics.of("messagesIn") === 5 + entering);
  expect(server.metrics.of("connections")).toBe(5 + entering);
  await Promise.all(clients.map((client) => client.leave()));
  await server.close();
});

it("a balancer's check that leaves while it waits never reaches the edge", async () => {
  const { clock, sockets, server, publish, clients } = await crowdedEdge({
    proxyProtocolFrom: ["127.0.0.1"],
  });
  const check = connect(server.port, "127.0.0.1").end("PROXY UNKNOWN\r\n").resume();
  await once(check, "finish");
  await once(check, "close");
  await publish();
  clock.advance(1_000);
  await until(() => sockets.open === 5);
  expect(server.metrics.of("connections")).toBe(5);
  await Promise.all(clients.map((client) => client.leave()));
  await server.close();
});

it("connections that end at once are closed over several turns, so that heartbeats go on", async () => {
  const clock = new ManualClock();
  const server = await startEdge({ clock });
  onTestFinished(server.close);
  const streams = Array.from({ length: 20 }, () => new PassThrough());
  const ends = streams.map((stream) =>
    vi.spyOn(stream, "end").mockImplementation(() => {
      clock.spend(1);
      return stream;
    }),
  );
  const closed = () => ends.filter(({ mock }) => mock.calls.length > 0).length;
  for (const stream of streams) server.edge.attach(stream, "192.0.2.1:1");
  for (const stream of streams) stream.destroy();
  await nextTurn();
  expect(closed()).toBe(5);
  for (let turns = 0; turns < 4; turns += 1) clock.turn();
  expect(closed()).toBe(20);
});
