/** How much is under way to a client, by how quickly it takes it: an answer waits behind all of that. */
import { beforeEach, describe, expect, test, vi } from "vitest";
import { limits } from "../../../../src/base/limits/limits.js";
import { Line, type LineOptions } from "./support/line.js";
import type { Peer } from "./support/peer.js";
import { options } from "./support/session.js";
import { Succession } from "./support/succession.js";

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

/** A client comes back to so many messages. */
function comesBack(count: number, bytes = PAYLOAD_BYTES): Peer {
  const first = nodes.connect({ level: 4 });
  first.subscribe(options("a", 1));
  first.disconnect();
  publish(count, bytes);
  return nodes.connect({ level: 4 });
}

const lineTo = (peer: Peer, more: Partial<LineOptions> = {}): Line =>
  new Line(peer, { bytesPerSecond: SLOW, ...more });

describe("a slow line", () => {
  test("has a few seconds of messages under way, and is never idle", () => {
    const line = lineTo(comesBack(1_500));
    expect(line.run(10_000)).toBeLessThan(limits.lineBytesStart + 2 * PACKET_BYTES);
    expect(line.run(30_000)).toBeLessThanOrEqual((SLOW * limits.lineWaitMs) / 1_000 + 2 * PACKET_BYTES);
    expect(line.done).toBeGreaterThan((0.95 * 40 * SLOW) / PACKET_BYTES);
  });

  test("that was quick before has as little after a while", () => {
    const line = lineTo(comesBack(20_000), { bytesPerSecond: 1_000 * KIB });
    line.run(3_000);
    line.turnInto(SLOW);
    // What was under way at the old pace has to get through.
    line.run(120_000);
    expect(line.run(30_000)).toBeLessThanOrEqual(2 * SLOW * (limits.lineWaitMs / 1_000));
  });

  test("takes a message that is larger than all that", () => {
    const line = lineTo(comesBack(3, 100 * KIB));
    line.run(70_000);
    expect(line.done).toBe(3);
  });
});

test("a quick client gets as many as its window of messages takes, after a moment", () => {
  const peer = comesBack(20_000);
  const line = lineTo(peer, { bytesPerSecond: 100_000 * KIB });
  line.run(1_000);
  const before = line.done;
  line.run(1_000);
  expect(line.done - before).toBeGreaterThan(5 * limits.inflightMax);
});

test("at QoS 0 little waits in the stream of a client until it has drained quickly, and again when it drains slowly", () => {
  const peer = nodes.connect({ level: 4 });
  const { wire } = peer;
  const send = wire.send.bind(wire);
  wire.send = (bytes) => {
    wire.backlogBytes += bytes.length;
    send(bytes);
  };
  /** Gives the bytes that the stream is filled with after it has drained for so long. */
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

test("a client that never lets its stream fill gets a batch of 100 KiB in one write", () => {
  const peer = nodes.connect({ level: 4 });
  peer.subscribe(options("a", 0));
  const send = vi.spyOn(peer.wire, "send");
  publish(400);
  peer.receive();
  expect(send.mock.calls.map(([bytes]) => bytes.length > 100 * KIB)).toEqual([true]);
});

describe("a client that takes its time, and not its line,", () => {
  const QUICK = 1_000 * KIB;

  test("acknowledges when it has a thousand, and is given them", () => {
    const line = lineTo(comesBack(5_000), { bytesPerSecond: QUICK, atOnce: 1_000 });
    line.run(60_000);
    expect(line.done).toBeGreaterThan(4_000);
  });

  test("works at many messages at a time, some of which take long", () => {
    // Each ends at another time, so that acknowledgements come one by one as over a slow line.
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
