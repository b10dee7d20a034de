/** Tests that the bytes in flight adapt to a client's speed. This matters because responses such as PINGRESP queue behind them. */
import { beforeEach, describe, expect, test, vi } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import { Line, type LineOptions } from "./support/line.ts";
import type { Peer } from "./support/peer.ts";
import { options } from "./support/session.ts";
import { Succession } from "./support/succession.ts";

const KIB = 1024;
const PAYLOAD_BYTES = 272;
const PACKET_BYTES = PAYLOAD_BYTES + 8;
const SLOW = 5 * KIB;

let nodes: Succession;

beforeEach(() => {
  nodes = new Succession();
});

function publish(count: number, bytes = PAYLOAD_BYTES): void {
  nodes.node.publish("a", { count, payload: Buffer.alloc(bytes, "x") });
}

/** Reconnects a client that has a backlog of `count` messages. */
function comesBack(count: number, bytes = PAYLOAD_BYTES): Peer {
  const first = nodes.connect({ level: 4 });
  first.subscribe(options("a", 1));
  first.disconnect();
  publish(count, bytes);
  return nodes.connect({ level: 4 });
}

const lineTo = (peer: Peer, more: Partial<LineOptions> = {}): Line =>
  new Line(peer, { bytesPerSecond: SLOW, ...more });

describe("a slow connection", () => {
  test("has only a few seconds of messages in flight, and stays fully used", () => {
    const line = lineTo(comesBack(1_500));
    expect(line.run(10_000)).toBeLessThan(limits.lineBytesStart + 2 * PACKET_BYTES);
    expect(line.run(30_000)).toBeLessThanOrEqual((SLOW * limits.lineWaitMs) / 1_000 + 2 * PACKET_BYTES);
    expect(line.done).toBeGreaterThan((0.95 * 40 * SLOW) / PACKET_BYTES);
  });

  test("that used to be fast soon has only a few seconds of messages in flight", () => {
    const line = lineTo(comesBack(20_000), { bytesPerSecond: 1_000 * KIB });
    line.run(3_000);
    line.turnInto(SLOW);
    // Let the messages that were sent at the old speed drain.
    line.run(120_000);
    expect(line.run(30_000)).toBeLessThanOrEqual(2 * SLOW * (limits.lineWaitMs / 1_000));
  });

  test("still gets messages that are larger than its in-flight byte limit", () => {
    const line = lineTo(comesBack(3, 100 * KIB));
    line.run(70_000);
    expect(line.done).toBe(3);
  });
});

test("a fast client soon gets its full window of messages", () => {
  const peer = comesBack(20_000);
  const line = lineTo(peer, { bytesPerSecond: 100_000 * KIB });
  line.run(1_000);
  const before = line.done;
  line.run(1_000);
  expect(line.done - before).toBeGreaterThan(5 * limits.inflightMax);
});

test("at QoS 0, the socket backlog limit grows after a fast drain, and shrinks after a slow one", () => {
  const peer = nodes.connect({ level: 4 });
  const { wire } = peer;
  const send = wire.send.bind(wire);
  wire.send = (bytes) => {
    wire.backlogBytes += bytes.length;
    send(bytes);
  };
  /** Drains the socket after `ms`, and returns the number of bytes with which it is refilled. */
  const drain = (ms: number): number => {
    nodes.state.clock.advance(ms);
    wire.backlogBytes = 0;
    peer.delivery.pump();
    peer.receive();
    return wire.backlogBytes;
  };
  peer.subscribe(options("a", 0));
  publish(10_000);
  peer.receive();
  const little = wire.backlogBytes;
  expect(little).toBeLessThan(2 * limits.backlogBytesStart + PACKET_BYTES);
  expect(drain(10)).toBeGreaterThanOrEqual(limits.subscriberBufferBytesMax);
  expect(drain(10_000)).toBe(little);
});

test("a client whose socket never fills gets a 100 KiB batch in one write", () => {
  const peer = nodes.connect({ level: 4 });
  peer.subscribe(options("a", 0));
  const send = vi.spyOn(peer.wire, "send");
  publish(400);
  peer.receive();
  expect(send.mock.calls.map(([bytes]) => bytes.length > 100 * KIB)).toEqual([true]);
});

describe("a slow client on a fast connection", () => {
  const QUICK = 1_000 * KIB;

  test("that acknowledges only in batches of a thousand is sent that many", () => {
    const line = lineTo(comesBack(5_000), { bytesPerSecond: QUICK, atOnce: 1_000 });
    line.run(60_000);
    expect(line.done).toBeGreaterThan(4_000);
  });

  test("that processes many slow messages concurrently gets nearly its full window", () => {
    // Each message takes a different time, so acknowledgements arrive one by one, as they would on a slow connection.
    let at = 0;
    const workMs = (): number => {
      at += 1;
      return 5_000 + ((at * 7_919) % 10_000);
    };
    const line = lineTo(comesBack(20_000), { bytesPerSecond: QUICK, workMs });
    line.run(120_000);
    expect(line.working).toBeGreaterThan(limits.inflightMax * 0.9);
  });
});
