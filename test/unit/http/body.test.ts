/** Tests `BodyReader`, which assembles a request body from its chunks. */

import { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { BufferPool } from "../../../src/base/limits/buffer-pool.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { BodyReader } from "../../../src/protocols/http/request/body.ts";
import { Meters } from "../../../src/services/overview/statistics/meters.ts";
import { buffersOf } from "../../support/buffers.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const BYTES_MAX = 64 * 2 ** 20;

function newReader(clock = new ManualClock(), pool = new BufferPool(BYTES_MAX)): BodyReader {
  return new BodyReader({ ...buffersOf(clock, pool), meters: new Meters(clock) });
}

/** A chunked request whose chunks the test supplies. */
function request(reader = newReader()): {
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
    refusals,
    give: (piece) => void incoming.emit("data", piece),
    end: () => {
      incoming.emit("end");
      reader.release(incoming);
      return taken[0];
    },
  };
}

it("a body is the concatenation of its chunks, and its memory is released at the end", async () => {
  const size = fc.oneof(fc.integer({ min: 0, max: 20 }), fc.integer({ min: 16_000, max: 40_000 }));
  await fc.assert(
    fc.property(fc.array(size, { maxLength: 12 }), (sizes) => {
      const pieces = sizes.map((length, index) => Buffer.alloc(length, index + 65));
      const pool = new BufferPool(BYTES_MAX);
      const body = request(newReader(undefined, pool));
      for (const piece of pieces) body.give(piece);
      expect(pool.usedBytes).toBeGreaterThanOrEqual(pieces.reduce((sum, { length }) => sum + length, 0));
      expect(body.end()?.equals(Buffer.concat(pieces))).toBe(true);
      expect(pool.usedBytes).toBe(0);
    }),
  );
});

it("a request without chunks yields an empty body", () => {
  expect(request().end()).toHaveLength(0);
});

it("one-byte chunks are copied, so the body uses about its own size in memory", () => {
  const pool = new BufferPool(BYTES_MAX);
  const body = request(newReader(undefined, pool));
  const piece = Buffer.from("x");
  for (let i = 0; i < 100_000; i += 1) {
    piece[0] = 97 + (i % 26);
    body.give(piece);
  }
  expect(pool.usedBytes).toBeLessThan(140_000);
  expect(body.end()?.toString("latin1", 0, 28)).toBe("abcdefghijklmnopqrstuvwxyzab");
});

it("when small incomplete bodies fill the pool, the stalled ones are refused first, and a tiny one never", () => {
  const clock = new ManualClock();
  const reader = newReader(clock, new BufferPool(20 * 60_000));
  const begin = (bytes: number) => {
    const body = request(reader);
    body.give(Buffer.alloc(bytes));
    return body;
  };
  const stalled = [begin(60_000), begin(60_000), begin(60_000)];
  clock.spend(60_000);
  const others = [...Array.from({ length: 17 }, () => begin(60_000)), begin(100)];
  expect(stalled.map(({ refusals }) => refusals)).toEqual(
    Array(3).fill([expect.objectContaining({ code: "overloaded" })]),
  );
  expect(stalled[0]?.end(), "it is over").toBeUndefined();
  expect(others.map((body) => body.end()?.length)).toEqual([...Array(17).fill(60_000), 100]);
});
