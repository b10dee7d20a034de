import { describe, expect, test } from "vitest";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { BatchCache, RecentBatches } from "../../../src/topics/recent-batches.ts";
import { DeliveryBatch } from "../../../src/topics/subscriber.ts";
import { collect } from "../../support/garbage.ts";
import { Bench, CountingEncoder, filterSet, RecordingSink } from "./fan-out-bench.ts";

const ALL = filterSet("#");

function message(position: number, payload: Uint8Array = new Uint8Array(100)): StoredMessage {
  const topic = { id: 1, name: "a" };
  const rest = {
    timestampMs: 0,
    contentType: "",
    qos: 0,
    retain: false,
    expiresAtMs: 0,
    properties: new Uint8Array(0),
    sessionNumber: 0,
    publisher: null,
  } as const;
  return { position, offset: position, topic, payload, ...rest };
}

/** Builds a batch with one message for each position in the range. */
function batch(after: number, through: number, payload?: Uint8Array): DeliveryBatch {
  const messages = Array.from({ length: through - after }, (_, index) => message(after + 1 + index, payload));
  return new DeliveryBatch(ALL, messages, after, through);
}

describe("the batch cache", () => {
  const kept = new BatchCache();
  const roomy = new RecentBatches(1_000_000);
  for (const [after, through] of [
    [10, 20],
    [20, 30],
    [50, 60],
    [40, 45],
  ] as const) {
    kept.add(batch(after, through), 0, roomy);
  }
  test.each([
    [9, null, 10],
    [10, 10, 20],
    [19, 10, 20],
    [20, 20, 40],
    [30, null, 40],
    [44, 40, 50],
    [45, null, 50],
    [59, 50, Number.POSITIVE_INFINITY],
    [60, null, Number.POSITIVE_INFINITY],
  ])(
    "finds the batch with the messages after cursor %d, and where the following batch starts",
    (cursor, after, nextStart) => {
      expect(kept.find(cursor)?.batch.after ?? null).toBe(after);
      expect(kept.nextStart(cursor)).toBe(nextStart);
    },
  );

  test.each([
    [15, 25],
    [5, 11],
    [29, 31],
    [46, 51],
    [0, 100],
  ])("rejects a batch for the positions (%d, %d], which overlap a cached batch", (after, through) => {
    const { bytes } = roomy;
    kept.add(batch(after, through), 0, roomy);
    expect(roomy.bytes).toBe(bytes);
  });
});

describe("the memory limit of cached batches", () => {
  test("evicts the oldest batch across all topic brokers", () => {
    const recent = new RecentBatches(6_000);
    const [one, two] = [new BatchCache(), new BatchCache()];
    one.add(batch(0, 5), 0, recent);
    two.add(batch(0, 5), 0, recent);
    one.add(batch(5, 10), 0, recent);
    expect([one.find(0), two.find(0)?.batch.through]).toEqual([null, 5]);
    two.add(batch(5, 10), 0, recent);
    expect([two.find(0), one.find(5)?.batch.through, two.find(5)?.batch.through]).toEqual([null, 10, 10]);
    expect(recent.bytes).toBeLessThanOrEqual(6_000);
  });

  test("counts encodings, including those added later", () => {
    const recent = new RecentBatches(1_000_000);
    const kept = new BatchCache();
    const held = batch(0, 10);
    kept.add(held, 0, recent);
    const plain = recent.bytes;
    held.encodedBy(new CountingEncoder());
    kept.reweigh(held);
    const one = recent.bytes - plain;
    expect(one).toBeGreaterThanOrEqual(1_000);
    held.encodedBy(new CountingEncoder());
    kept.reweigh(held);
    expect(recent.bytes - plain).toBe(2 * one);
  });

  test("counts the whole buffer behind a small payload, and only once if several batches share that buffer", () => {
    const recent = new RecentBatches(10_000_000);
    const entry = new ArrayBuffer(1_000_000);
    const homes = [new BatchCache(), new BatchCache()];
    for (const [index, home] of homes.entries()) {
      home.add(batch(0, 1, new Uint8Array(entry, index, 1)), 0, recent);
      expect(Math.floor(recent.bytes / 1_000_000)).toBe(1);
    }
    homes[0]!.close();
    expect(Math.floor(recent.bytes / 1_000_000)).toBe(1);
    homes[1]!.close();
    expect(recent.bytes).toBe(0);
  });

  test("rejects a batch that exceeds it, and counts nothing for that batch", () => {
    const recent = new RecentBatches(1_500);
    const kept = new BatchCache();
    kept.add(batch(0, 100), 0, recent);
    expect(kept.find(0)).toBe(null);
    expect(recent.bytes).toBe(0);
  });

  test("counts nothing for a closed cache, even for a page that arrives after the close", () => {
    const recent = new RecentBatches(1_000_000);
    const kept = new BatchCache();
    kept.add(batch(0, 5), 0, recent);
    kept.close();
    kept.add(batch(5, 10), 0, recent);
    expect([recent.bytes, kept.find(0), kept.find(5)]).toEqual([0, null, null]);
  });
});

describe("a part of a batch", () => {
  test("is sliced from the whole batch's encoding if the format supports slicing", () => {
    const whole = batch(10, 20);
    class Cutting extends CountingEncoder {
      slice(encoded: readonly number[], from: number, to: number): readonly number[] {
        return encoded.slice(from, to);
      }
    }
    const [cutting, plain] = [new Cutting(), new CountingEncoder()];
    whole.encodedBy(cutting);
    whole.encodedBy(plain);
    const part = whole.part(13, 18).part(14, 17);
    expect([part.after, part.through]).toEqual([14, 17]);
    expect(part.encodedBy(cutting)).toEqual([15, 16, 17]);
    expect(part.encodedBy(plain)).toEqual([15, 16, 17]);
    expect([cutting.calls, plain.calls]).toEqual([1, 2]);
  });

  test("is encoded on its own if the whole batch was not encoded", () => {
    const encoder = new CountingEncoder();
    expect(batch(0, 1_000).part(998, 1_000).encodedBy(encoder)).toEqual([999, 1_000]);
    expect(encoder.messages).toBe(2);
  });
});

describe("cached encodings of a batch that become stale", () => {
  class Perishable extends CountingEncoder {
    isFresh = true;

    isStale(): boolean {
      return !this.isFresh;
    }

    override encode(messages: readonly StoredMessage[]): readonly number[] {
      this.isFresh = true;
      return super.encode(messages);
    }

    slice(encoded: readonly number[], from: number, to: number): readonly number[] {
      return encoded.slice(from, to);
    }
  }

  test("are encoded again once, and then shared", () => {
    const [whole, encoder] = [batch(0, 3), new Perishable()];
    const first = whole.encodedBy(encoder);
    expect(whole.encodedBy(encoder)).toBe(first);
    encoder.isFresh = false;
    const second = whole.encodedBy(encoder);
    expect(second).not.toBe(first);
    expect(whole.encodedBy(encoder)).toBe(second);
    expect([encoder.calls, whole.encodings]).toEqual([2, 1]);
  });

  test("are not reused for a part of the batch", () => {
    const [whole, encoder] = [batch(0, 3), new Perishable()];
    whole.encodedBy(encoder);
    encoder.isFresh = false;
    expect(whole.part(1, 3).encodedBy(encoder)).toEqual([2, 3]);
    expect([encoder.calls, encoder.messages]).toEqual([2, 5]);
  });
});

test("stalled subscribers keep no payloads alive beyond the batch cache's limit", async () => {
  const bench = new Bench({ recentBatchBytesMax: 50_000 });
  const stalled = Array.from({ length: 20 }, () => {
    const sink = new RecordingSink();
    sink.room = 0;
    sink.batches.push = () => 0;
    return bench.brokers.subscribe({ filters: filterSet("a"), sink, after: null });
  });
  const payloads: WeakRef<Uint8Array>[] = [];
  for (let i = 0; i < 200; i += 1) {
    for (const { payload } of bench.publish(["a"], 5_000)) payloads.push(new WeakRef(payload));
    bench.clock.advance(100);
    // The test's store drops each payload, as retention would.
    bench.store.messages[i] = { ...bench.store.messages[i]!, payload: new Uint8Array(0) };
  }
  // A WeakRef keeps its target alive until the end of the current event loop turn.
  await new Promise((resolve) => setImmediate(resolve));
  collect();
  const alive = payloads.filter((payload) => payload.deref() !== undefined).length;
  expect(alive).toBeGreaterThan(0);
  expect(alive).toBeLessThanOrEqual(10);
  expect(stalled.map(({ cursor }) => cursor)).toEqual(Array(20).fill(0));
});

test("a slow topic keeps only the batches of its last ten seconds", () => {
  let nowMs = 0;
  const [kept, budget] = [new BatchCache(), new RecentBatches(1_000_000, () => nowMs)];
  for (; nowMs < 100_000; nowMs += 1_000) kept.add(batch(nowMs, nowMs + 1), 0, budget);
  expect(kept.nextStart(-1)).toBe(89_000);
});
