/** Tests that subscribers share work, however many or slow they are: a batch is encoded once per format, and a page is read once. */
import { describe, expect, test } from "vitest";
import { Bench, CountingEncoder, RecordingSink, subscribe } from "./fan-out-bench.ts";

describe("subscribers share work", () => {
  /** A sink that uses the batch's bytes. */
  class EncodingSink extends RecordingSink {
    readonly encoder: CountingEncoder;

    constructor(encoder: CountingEncoder) {
      super();
      this.encoder = encoder;
    }

    override deliver(batch: Parameters<RecordingSink["deliver"]>[0]): number {
      expect(batch.encodedBy(this.encoder)).toEqual(batch.messages.map(({ position }) => position));
      return super.deliver(batch);
    }
  }

  test("live subscribers need one encoding per format and batch", () => {
    const bench = new Bench();
    const [mqtt, sse] = [new CountingEncoder(), new CountingEncoder()];
    for (let i = 0; i < 100; i += 1) {
      subscribe(bench, "a", null, new EncodingSink(i % 2 === 0 ? mqtt : sse));
    }
    for (let i = 0; i < 5; i += 1) {
      bench.publish(["a", "a"]);
      bench.clock.advance(100);
    }
    expect([mqtt.calls, sse.calls, mqtt.messages]).toEqual([5, 5, 10]);
  });

  test("2,000 slightly slow subscribers need one encoding per batch, and no store read", async () => {
    const bench = new Bench();
    const encoder = new CountingEncoder();
    const everybody = Array.from({ length: 2_000 }, () =>
      subscribe(bench, "a", null, new EncodingSink(encoder)),
    );
    for (let round = 0; round < 20; round += 1) {
      for (const [index, { sink, subscription }] of everybody.entries()) {
        if ((index + round) % 3 === 0) sink.room = 0;
        else {
          sink.room = 1_000;
          subscription.resume();
        }
      }
      bench.publish(["a", "a", "a"]);
      do bench.clock.advance(100);
      while (bench.clock.hasSoon);
    }
    for (const { sink, subscription } of everybody) {
      sink.room = 1_000;
      subscription.resume();
    }
    await bench.settle();
    for (const { sink } of everybody) expect(sink.positions).toHaveLength(60);
    expect(encoder.calls).toBe(20);
    expect(bench.store.reads).toBe(0);
  });

  test("1,000 subscribers that replay the same range need one read and one encoding per page", async () => {
    const bench = new Bench({ catchUpPageMessagesMax: 50 });
    bench.publish(Array<string>(500).fill("a"));
    bench.store.recentAbove = Number.POSITIVE_INFINITY;
    const encoder = new CountingEncoder();
    const everybody = Array.from({ length: 1_000 }, () =>
      subscribe(bench, "a", 0, new EncodingSink(encoder)),
    );
    await bench.settle();
    for (const { sink } of everybody) expect(sink.positions).toHaveLength(500);
    expect(bench.store.reads).toBe(10);
    expect(encoder.calls).toBe(10);
  });

  test("300 subscribers that replay from different positions share all pages after the first", async () => {
    const bench = new Bench({ catchUpPageMessagesMax: 400 });
    bench.publish(Array<string>(1_000).fill("a"));
    const encoder = new CountingEncoder();
    const everybody = Array.from({ length: 300 }, (_, index) =>
      subscribe(bench, "a", index, new EncodingSink(encoder)),
    );
    await bench.settle();
    for (const [index, { sink }] of everybody.entries()) expect(sink.positions).toHaveLength(1_000 - index);
    expect(bench.store.reads).toBe(3);
    // Each subscriber needs its own encoding of a part of the first page. All share the encodings of the other two pages.
    expect(encoder.calls).toBe(300 + 2);
  });

  test("at most 16 disk reads are in flight, and every subscriber is served", async () => {
    const bench = new Bench();
    const names = Array.from({ length: 100 }, (_, index) => `t/${index}`);
    bench.publish(names);
    bench.store.recentAbove = Number.POSITIVE_INFINITY;
    const everybody = names.map((name) => subscribe(bench, name, 0));
    bench.clock.turn();
    expect(bench.store.lateReads).toBe(16);
    await bench.settle();
    for (const [index, { sink }] of everybody.entries()) expect(sink.log).toEqual([[index + 1]]);
  });
});
