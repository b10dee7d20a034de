/** Tests that large uploads wait for memory, instead of being buffered or refused. */

import { randomBytes } from "node:crypto";
import { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import { gzipSync } from "node:zlib";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { BufferPool } from "../../../src/base/limits/buffer-pool.ts";
import { BodyReader } from "../../../src/protocols/http/request/body.ts";
import { UploadWatch } from "../../../src/protocols/http/server/connections.ts";
import { Meters } from "../../../src/services/overview/statistics/meters.ts";
import { buffersOf } from "../../support/buffers.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const MIB = 1024 * 1024;
const CHUNK = Buffer.alloc(64 * 1024);
const POOL_BYTES = 24 * MIB;
/** The memory beyond the pool for uploads within their shares. */
const LIGHT_BYTES = 4 * MIB;

function setUp(freeBytes = () => Number.POSITIVE_INFINITY) {
  const clock = new ManualClock();
  const pool = new BufferPool(POOL_BYTES, { totalBytes: 128 * MIB, freeBytes });
  const { buffers, transfers } = buffersOf(clock, pool);
  const reader = new BodyReader({ buffers, transfers, meters: new Meters(clock) });
  /** The chunks of each complete upload, or the code with which it was refused. */
  const outcomes: unknown[] = [];
  /** Starts an upload, whose `send` sends up to `count` chunks, and stops if the upload is paused. */
  const upload = (chunks: number, { user = "", isChunked = false, isKept = false, chunksMax = 128 } = {}) => {
    const request = new IncomingMessage(new Socket());
    if (isChunked) request.headers["transfer-encoding"] = "chunked";
    else request.headers["content-length"] = String(chunks * CHUNK.length);
    const release = () => reader.release(request);
    reader.read(
      request,
      user,
      chunksMax * CHUNK.length,
      ({ length }) => {
        outcomes.push(length / CHUNK.length);
        if (!isKept) release();
      },
      (reason) => outcomes.push((reason as { code: string }).code),
    );
    let left = chunks;
    const send = (count = chunks): void => {
      for (let sent = 0; sent < count && left > 0 && !request.isPaused(); sent += 1) {
        request.emit("data", CHUNK);
        left -= 1;
        if (left === 0) request.emit("end");
      }
    };
    return { request, send, release };
  };
  /** Fills the pool with uploads that lack their last chunk. */
  const fill = (user = "") =>
    Array.from({ length: 7 }, () => {
      const stalled = upload(64, { user });
      stalled.send(63);
      clock.advance(1);
      return stalled;
    });
  return { clock, pool, reader, outcomes, upload, fill };
}

it("uploads of any size and speed all finish within the pool, and leave nothing behind", async () => {
  const client = fc.record({
    chunks: fc.integer({ min: 1, max: 48 }),
    user: fc.constantFrom("", "a", "b"),
    isChunked: fc.boolean(),
    startsAt: fc.nat(40),
    stepsPerChunk: fc.constantFrom(1, 1, 4, 20),
  });
  await fc.assert(
    fc.property(fc.array(client, { minLength: 10, maxLength: 40 }), (clients) => {
      const { clock, pool, outcomes, upload } = setUp();
      const uploads = clients.map(({ chunks, ...options }) => upload(chunks, { ...options, chunksMax: 48 }));
      let peakBytes = 0;
      for (let step = 0; outcomes.length < clients.length && step < 100_000; step += 1) {
        for (const [at, { startsAt, stepsPerChunk }] of clients.entries())
          if (step >= startsAt && step % stepsPerChunk === 0) uploads[at]!.send(1);
        peakBytes = Math.max(peakBytes, pool.usedBytes);
        clock.advance(100);
      }
      expect(outcomes.sort()).toEqual(clients.map(({ chunks }) => chunks).sort());
      const ofWaiting = clients.length * 2 * CHUNK.length;
      expect(peakBytes).toBeLessThanOrEqual(POOL_BYTES + LIGHT_BYTES + pool.leastBytes + ofWaiting);
      clock.advance(100);
      expect([pool.usedBytes, clock.nextTimerMs]).toEqual([0, null]);
    }),
    { numRuns: 12 },
  );
});

it("uploads over slow links proceed at the same time, as far as the memory suffices", () => {
  const { clock, outcomes, upload } = setUp();
  const slow = Array.from({ length: 30 }, () => upload(10));
  for (let second = 0; second < 10; second += 1) {
    for (const { send } of slow) send(1);
    clock.advance(1_000);
  }
  expect(outcomes).toEqual(Array(30).fill(10));
});

it("only about one MiB starts in a turn of the event loop, beyond the uploads within their shares", () => {
  const { clock, upload } = setUp();
  const uploads = Array.from({ length: 20 }, () => upload(16));
  for (const { send } of uploads) send(1);
  const paused = () => uploads.filter(({ request }) => request.isPaused()).length;
  expect(paused()).toBe(16);
  clock.turn();
  expect(paused()).toBe(15);
});

it.each([
  ["another user's upload", 16, "other"],
  ["a small upload of the same user", 4, ""],
])("%s does not wait while stalled ones fill the pool", (_, chunks, user) => {
  const { outcomes, upload, fill } = setUp();
  fill();
  upload(chunks, { user }).send();
  expect(outcomes).toEqual([chunks]);
});

it("another user's large upload does not wait for all of a busy user's", () => {
  const { clock, outcomes, upload } = setUp();
  const busy = Array.from({ length: 100 }, () => upload(47));
  for (const { send } of busy) send(1);
  const other = upload(48, { user: "other" });
  while (!outcomes.includes(48)) {
    for (const { send } of [other, ...busy]) send(1);
    clock.advance(1);
  }
  expect(outcomes.length).toBeLessThan(8);
});

it("a stalled upload is dropped after ten seconds if another waits, and a slow one is not", () => {
  const { clock, outcomes, upload } = setUp();
  const [slow, ...others] = Array.from({ length: 4 }, () => upload(120));
  const waiting = others.pop()!;
  for (let second = 0; second < 12; second += 1) {
    slow!.send(1);
    if (second === 0) for (const { send } of [...others, waiting]) send(1);
    expect(outcomes).toEqual(second <= 10 ? [] : ["overloaded"]);
    clock.advance(1_000);
  }
  waiting.send();
  slow!.send();
  expect(outcomes.slice(1)).toEqual([120, 120]);
});

it("a stalled upload stays while nobody waits", () => {
  const { clock, outcomes, upload } = setUp();
  const { send } = upload(64);
  send(1);
  clock.advance(25_000);
  send();
  expect(outcomes).toEqual([64]);
});

it("an upload waits, however long, while complete ones fill the pool", () => {
  const { clock, outcomes, upload } = setUp();
  const complete = Array.from({ length: 3 }, () => upload(128, { isKept: true }));
  for (const { send } of complete) {
    send();
    clock.advance(1);
  }
  const { send } = upload(64);
  send();
  clock.advance(60_000);
  send();
  expect(outcomes).toEqual([128, 128, 128]);
  complete[0]!.release();
  clock.advance(1);
  send();
  expect(outcomes).toEqual([128, 128, 128, 64]);
});

it("an upload that is larger than the pool or the spare memory is read while it is the only load", () => {
  const { outcomes, upload } = setUp(() => 0);
  upload(400, { chunksMax: 512 }).send();
  expect(outcomes).toEqual([400]);
});

it("without spare memory beside another load, a message is read, and a larger batch is refused after ten seconds", () => {
  const { clock, pool, outcomes, upload } = setUp(() => 0);
  pool.join(() => 10 * MIB);
  upload(48).send();
  upload(128).send();
  clock.advance(10_000);
  expect(outcomes).toEqual([48]);
  clock.advance(100);
  expect(outcomes).toEqual([48, "overloaded"]);
});

it("a compressed body whose output does not fit waits for the memory, and holds only its input meanwhile", async () => {
  const { clock, pool, reader, fill } = setUp();
  const stalled = fill();
  const usedBytes = pool.usedBytes;
  const body = Buffer.concat([randomBytes(100), Buffer.alloc(3 * MIB)]);
  const compressed = gzipSync(body);
  const request = new IncomingMessage(new Socket());
  request.headers = { "content-encoding": "gzip", "content-length": String(compressed.length) };
  const taken: unknown[] = [];
  const take = (outcome: unknown) => taken.push(outcome);
  reader.read(request, "", 8 * MIB, take, take);
  request.emit("data", compressed);
  request.emit("end");
  await expect.poll(() => clock.hasSoon).toBe(true);
  expect([taken.length, pool.usedBytes - usedBytes]).toEqual([0, compressed.length]);
  for (const { release } of stalled) release();
  clock.advance(1);
  await expect.poll(() => taken[0] instanceof Buffer && taken[0].equals(body)).toBe(true);
  reader.release(request);
  expect(pool.usedBytes).toBe(0);
});

it("an upload whose client disconnects while it waits leaves the queue", () => {
  const { clock, pool, outcomes, upload, fill } = setUp();
  const all = [...fill(), upload(64)];
  all.at(-1)!.send();
  for (const { request } of all) request.emit("close");
  clock.advance(100);
  expect([outcomes, pool.usedBytes, clock.nextTimerMs]).toEqual([[], 0, null]);
});

it("an upload does not time out while the node has paused it", () => {
  const clock = new ManualClock();
  const watch = new UploadWatch(clock, 30_000);
  const response = { req: new IncomingMessage(new Socket()).pause() };
  const isStalledAfter = (ms: number): boolean => {
    clock.advance(ms);
    return watch.isStalled(response, 0);
  };
  expect([0, 60_000].map(isStalledAfter)).toEqual([false, false]);
  response.req.resume();
  expect([29_000, 1_000].map(isStalledAfter)).toEqual([false, true]);
});
