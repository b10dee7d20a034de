/** Tests that large uploads wait for memory and for commits, instead of being buffered or refused. */

import { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import { expect, it } from "vitest";
import { BufferPool } from "../../../src/base/limits/buffer-pool.js";
import { BodyReader } from "../../../src/protocols/http/request/body.js";
import { UploadWatch } from "../../../src/protocols/http/server/connections.js";
import { ManualClock } from "../../support/manual-clock.js";

const CHUNK = Buffer.alloc(64 * 1024);
const BYTES_MAX = 320 * CHUNK.length;

function setUp() {
  const clock = new ManualClock();
  const reader = new BodyReader(clock, new BufferPool(BYTES_MAX));
  const outcomes: unknown[] = [];
  /** Starts an upload. The returned function sends up to `count` chunks, and stops if the upload is paused. */
  const upload = (chunks: number, user = ""): ((count?: number) => void) => {
    const request = new IncomingMessage(new Socket());
    request.headers["content-length"] = String(chunks * CHUNK.length);
    reader.read(
      request,
      user,
      2 * BYTES_MAX,
      ({ length }) => outcomes.push(length / CHUNK.length),
      (reason) => outcomes.push(reason),
    );
    let left = chunks;
    return (count = chunks) => {
      for (let sent = 0; sent < count && left > 0 && !request.isPaused(); sent += 1) {
        request.emit("data", CHUNK);
        left -= 1;
        if (left === 0) request.emit("end");
      }
    };
  };
  return { clock, reader, outcomes, upload };
}

it("forty concurrent uploads of 4 MiB all succeed without exceeding the memory limit", () => {
  const { clock, reader, outcomes, upload } = setUp();
  const senders = Array.from({ length: 40 }, () => upload(64));
  let peakBytes = 0;
  for (let ms = 0; ms < 3_000; ms += 1) {
    for (const send of senders) send(1);
    peakBytes = Math.max(peakBytes, reader.bytesUnderWay);
    clock.advance(1);
  }
  expect(peakBytes).toBeLessThanOrEqual(BYTES_MAX);
  expect(outcomes).toEqual(new Array(40).fill(64));
  expect([reader.bytesUnderWay, clock.nextTimerMs]).toEqual([0, null]);
});

it("200 concurrent uploads of 192 KiB are paused at their first chunk, and all succeed later", () => {
  const { clock, outcomes, upload } = setUp();
  const senders = Array.from({ length: 200 }, () => upload(3));
  for (let ms = 0; ms < 1_000; ms += 1) {
    for (const send of senders) send(1);
    clock.advance(1);
  }
  expect(outcomes).toEqual(new Array(200).fill(3));
});

it("a large upload is paused while complete ones wait for their turns, and a small one is not", () => {
  const { clock, reader, outcomes, upload } = setUp();
  const release = reader.hold("", 100 * CHUNK.length);
  const send = upload(8);
  send();
  upload(1)();
  clock.advance(60_000);
  send();
  expect(outcomes).toEqual([1]);
  release?.();
  clock.advance(1);
  send();
  expect(outcomes).toEqual([1, 8]);
});

it("small bodies that wait for their turns do not keep a large upload waiting", () => {
  const { clock, reader, outcomes, upload } = setUp();
  for (let nth = 0; nth < 300; nth += 1) reader.hold("", 20_000);
  upload(8)();
  clock.advance(1);
  expect(outcomes).toEqual([8]);
});

it.each([
  ["another user's upload", 16, "other"],
  ["a smaller upload", 4, ""],
])("%s does not wait for all of a busy user's", (_, chunks, user) => {
  const { clock, outcomes, upload } = setUp();
  const busy = Array.from({ length: 100 }, () => upload(15));
  for (const send of busy) send(1);
  const light = upload(chunks, user);
  while (!outcomes.includes(chunks)) {
    for (const send of [light, ...busy]) send(1);
    clock.advance(1);
  }
  expect(outcomes.length).toBeLessThan(5);
});

it("when the active upload stalls, the next waiting upload continues", () => {
  const { clock, outcomes, upload } = setUp();
  upload(200)(199);
  const send = upload(8);
  send();
  expect(outcomes).toEqual([]);
  clock.advance(500);
  send();
  expect(outcomes).toEqual([8]);
});

it("thirty uploads over slow links delay a fast one by less than a second", () => {
  const { clock, outcomes, upload } = setUp();
  const slow = Array.from({ length: 30 }, () => upload(10));
  for (let round = 0; round < 4; round += 1) for (const send of slow) send(1);
  const fast = upload(4);
  fast();
  expect(outcomes).toEqual([]);
  clock.advance(900);
  fast();
  expect(outcomes).toEqual([4]);
});

it("a slow upload keeps its turn if the memory cannot complete the next one too", () => {
  const { clock, outcomes, upload } = setUp();
  upload(200)(100);
  const next = upload(200);
  next();
  clock.advance(200);
  next();
  expect(outcomes).toEqual([]);
});

it("a single upload may exceed the shared memory limit if it is within its route's limit", () => {
  const { clock, outcomes, upload } = setUp();
  const send = upload(400);
  send();
  clock.advance(1);
  send();
  expect(outcomes).toEqual([400]);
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
