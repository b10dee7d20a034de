/** Tests `BodyReader`, which assembles a request body from its chunks. */

import { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import fc from "fast-check";
import { describe, expect, it } from "vitest";
import { BufferPool } from "../../../src/base/limits/buffer-pool.js";
import { limits } from "../../../src/base/limits/limits.js";
import { BodyReader } from "../../../src/protocols/http/request/body.js";
import { ManualClock } from "../../support/manual-clock.js";

const BYTES_MAX = 64 * 2 ** 20;

function newReader(clock = new ManualClock()): BodyReader {
  return new BodyReader(clock, new BufferPool(BYTES_MAX));
}

/** A chunked request whose chunks the test supplies. */
function request(reader = newReader()): {
  readonly reader: BodyReader;
  readonly give: (piece: Buffer) => void;
  /** Ends the request. Returns the body, or `undefined` if it was rejected. */
  readonly end: () => Buffer | undefined;
  /** The errors with which the request was rejected. */
  readonly refusals: readonly unknown[];
} {
  const incoming = new IncomingMessage(new Socket());
  incoming.headers["transfer-encoding"] = "chunked";
  const taken: Buffer[] = [];
  const refusals: unknown[] = [];
  reader.read(
    incoming,
    "",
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

it("a body is the concatenation of its chunks, and its memory is released at the end", () => {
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

it("a request without chunks yields an empty body", () => {
  expect(request().end()).toHaveLength(0);
});

it("one-byte chunks are copied, so the body uses about its own size in memory", () => {
  const body = request();
  const piece = Buffer.from("x");
  for (let i = 0; i < 100_000; i += 1) {
    piece[0] = 97 + (i % 26);
    body.give(piece);
  }
  expect(body.reader.bytesUnderWay).toBeLessThan(140_000);
  expect(body.end()?.toString("latin1", 0, 28)).toBe("abcdefghijklmnopqrstuvwxyzab");
});

describe("when slow uploads have used up the body memory", () => {
  const half = Buffer.alloc(limits.batchBytesMax / 2);
  const crowdSize = BYTES_MAX / half.length;

  it("a new request evicts the slowest upload", () => {
    const clock = new ManualClock();
    const reader = newReader(clock);
    const crowd = Array.from({ length: crowdSize }, (_, i) => {
      const body = request(reader);
      // The first upload has been running the longest.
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

  it("a new request is rejected if all uploads have only just started", () => {
    const reader = newReader();
    const crowd = Array.from({ length: crowdSize }, () => request(reader));
    for (const body of crowd) body.give(half);
    const late = request(reader);
    late.give(Buffer.alloc(1_000));
    expect(late.refusals).toEqual([expect.objectContaining({ code: "overloaded" })]);
    expect(crowd.flatMap(({ refusals }) => refusals)).toEqual([]);
  });
});
