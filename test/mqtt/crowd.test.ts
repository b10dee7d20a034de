/** Many clients that come or go at once, under a clock that the test moves. */
import { once } from "node:events";
import { connect } from "node:net";
import { PassThrough } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it, onTestFinished, vi } from "vitest";
import { Admission } from "../../src/edges/listen/admission.js";
import { SocketBudget } from "../../src/edges/socket-budget.js";
import { limits } from "../../src/limits.js";
import { ManualClock } from "../support/manual-clock.js";
import { until } from "../support/until.js";
import { startEdge } from "./support/edge.js";
import { connectPacket, publishPacket, RawClient } from "./support/raw-client.js";

function crowdOf(count: number) {
  const clock = new ManualClock();
  let head = 0;
  const admission = new Admission(clock, () => head);
  head += 1;
  const entered: number[] = [];
  for (let nth = 0; nth < count; nth += 1) admission.add(() => entered.push(nth));
  const pass = (ms: number, isFlowing: boolean): void => {
    for (let left = ms; left > 0; left -= 1) {
      if (isFlowing) head += 1;
      clock.advance(1);
    }
  };
  return { clock, admission, entered, pass };
}

it("while messages flow, as many as a node takes enter evenly, in order and within a minute", () => {
  const { entered, pass } = crowdOf(limits.connectionsMax);
  expect(entered).toHaveLength(5);
  pass(1_000, true);
  expect(entered).toHaveLength(5 + limits.admissionsPerSecond);
  pass(59_000, true);
  expect(entered).toEqual([...Array(limits.connectionsMax).keys()]);
});

it("a second after the last message they enter one a turn, without waiting", () => {
  const { clock, entered, pass } = crowdOf(5_000);
  pass(1_010, false);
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

it("a client waits unread for its turn, gets the turn of one that leaves, and is dropped by a stop", async () => {
  const clock = new ManualClock();
  const sockets = new SocketBudget(10);
  const server = await startEdge({ clock, sockets, admissionsPerSecond: 1 });
  const publisher = await RawClient.connected(server.port, "publisher");
  publisher.send(publishPacket("a", "x", 1));
  await publisher.expect("40 02 00 01");
  const first = await RawClient.connected(server.port, "first");
  const waiting: RawClient[] = [];
  for (const id of ["second", "third", "fourth"]) {
    waiting.push(await RawClient.open(server.port));
    waiting.at(-1)?.send(connectPacket(id));
  }
  await until(() => sockets.open === 5);
  publisher.send(publishPacket("a", "y", 2));
  await publisher.expect("40 02 00 02");
  expect(server.metrics.of("connections")).toBe(2);
  clock.advance(1_000);
  await waiting[0]?.expect("20 02 00 00");
  await first.leave();
  await waiting[1]?.expect("20 02 00 00");
  const closed = server.close();
  await waiting[2]?.expectClosed();
  await closed;
  expect(server.metrics.of("connections")).toBe(4);
});

it("a balancer's check that leaves while it waits never reaches the edge", async () => {
  const clock = new ManualClock();
  const sockets = new SocketBudget(10);
  const server = await startEdge({
    clock,
    sockets,
    admissionsPerSecond: 1,
    proxyProtocolFrom: ["127.0.0.1"],
  });
  const publisher = await RawClient.connected(server.port, "publisher");
  publisher.send(publishPacket("a", "x", 1));
  await publisher.expect("40 02 00 01");
  const first = await RawClient.connected(server.port, "first");
  const check = connect(server.port, "127.0.0.1").end("PROXY UNKNOWN\r\n").resume();
  await once(check, "finish");
  await until(() => sockets.open === 3);
  // Two round trips, in which the node reads the header and the end.
  for (const client of [publisher, first]) {
    client.send("c0 00");
    await client.expect("d0 00");
  }
  clock.advance(1_000);
  await once(check, "close");
  expect(server.metrics.of("connections")).toBe(2);
  await Promise.all([publisher.leave(), first.leave()]);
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
