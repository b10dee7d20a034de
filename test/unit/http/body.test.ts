/** Collecting the body of a publish from the pieces in which it comes. */
import { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import fc from "fast-check";
import { describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.js";
import { BodyReader } from "../../../src/protocols/http/request/body.js";
import { ManualClock } from "../../support/manual-clock.js";

const BYTES_MAX = 64 * 2 ** 20;

function newReader(clock = new ManualClock()): BodyReader {
  return new BodyReader(clock, { saturated: false, onceDrained: () => undefined }, BYTES_MAX);
}

/** A chunked request whose pieces come as the test gives them. */
function request(reader = newReader()): {
  readonly reader: BodyReader;
  readonly give: (piece: Buffer) => void;
  /** Gives the body; `undefined` when it was not taken. */
  readonly end: () => Buffer | undefined;
  /** Why it was refused. */
  readonly refusals: readonly unknown[];
} {
  const incoming = new IncomingMessage(new Socket());
  incoming.headers["transfer-encoding"] = "chunked";
  const taken: Buffer[] = [];
  const refusals: unknown[] = [];
  reader.read(
    incoming,
    limits.batchBytesMax,
    (body) => taken.push(body),
    (reason) => refusals.push(reason),
  );
  return {
    reader,
    refusals,
    give: (piece) => void incoming.emit("data", piece),
    end: () => {
      incoming.emit("end");
      return taken[0];
    },
  };
}

it("of any pieces is those pieces joined", () => {
  const size = fc.oneof(fc.integer({ min: 0, max: 20 }), fc.integer({ min: 16_000, max: 40_000 }));
  fc.assert(
    fc.property(fc.array(size, { maxLength: 12 }), (sizes) => {
      const pieces = sizes.map((length, index) => Buffer.alloc(length, index + 65));
      const body = request();
      for (const piece of pieces) body.give(piece);
      expect(body.reader.bytesUnderWay).toBeGreaterThanOrEqual(
        pieces.reduce((sum, { length }) => sum + length, 0),
      );
      expect(body.end()?.equals(Buffer.concat(pieces))).toBe(true);
      expect(body.reader.bytesUnderWay).toBe(0);
    }),
  );
});

it("of no pieces is empty, and taken like others", () => {
  expect(request().end()).toHaveLength(0);
});

it("of many small pieces holds none of them: a body in chunks of one byte costs about its size", () => {
  const body = request();
  const piece = Buffer.from("x");
  for (let i = 0; i < 100_000; i += 1) {
    piece[0] = 97 + (i % 26);
    body.give(piece);
  }
  expect(body.reader.bytesUnderWay).toBeLessThan(140_000);
  expect(body.end()?.toString("latin1", 0, 28)).toBe("abcdefghijklmnopqrstuvwxyzab");
});

describe("when slow senders have taken all the room", () => {
  const half = Buffer.alloc(limits.batchBytesMax / 2);
  const crowdSize = BYTES_MAX / half.length;

  it("the slowest gives its place up, whoever comes next", () => {
    const clock = new ManualClock();
    const reader = newReader(clock);
    const crowd = Array.from({ length: crowdSize }, (_, i) => {
      const body = request(reader);
      // The first ones have been at it for longest.
      body.give(half);
      clock.spend(i === 0 ? 60_000 : 1_000);
      return body;
    });
    const late = request(reader);
    late.give(Buffer.alloc(1_000));
    expect(crowd.map(({ refusals }) => refusals.length)).toEqual([1, ...Array(crowdSize - 1).fill(0)]);
    expect(crowd[0]?.refusals).toEqual([expect.objectContaining({ code: "overloaded" })]);
    expect(late.end()).toHaveLength(1_000);
    expect(crowd[0]?.end(), "it is over").toBeUndefined();
    expect(crowd[1]?.end()).toHaveLength(half.length);
    expect(reader.bytesUnderWay).toBeLessThanOrEqual(BYTES_MAX);
  });

  it("those who have only just begun keep theirs", () => {
    const reader = newReader();
    const crowd = Array.from({ length: crowdSize }, () => request(reader));
    for (const body of crowd) body.give(half);
    const late = request(reader);
    late.give(Buffer.alloc(1_000));
    expect(late.refusals).toEqual([expect.objectContaining({ code: "overloaded" })]);
    expect(crowd.flatMap(({ refusals }) => refusals)).toEqual([]);
  });
});
