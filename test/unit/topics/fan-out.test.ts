/** Tests the guarantees for live subscribers, one case at a time. no-gap-no-repeat.test.ts combines all cases at random. */
import { describe, expect, test } from "vitest";
import { FEW_READERS } from "../../../src/topics/topic-broker.ts";
import { Bench, filterSet, RecordingSink, subscribe } from "./fan-out-bench.ts";

/** Adds enough subscribers for the topic's flushes to be delayed under load, and returns one of them. */
function crowd(bench: Bench, filter: string): RecordingSink {
  for (let reader = 0; reader < FEW_READERS; reader += 1) subscribe(bench, filter);
  return subscribe(bench, filter).sink;
}

/** Runs two slow flushes in a row, after which the scheduler delays the next one. */
function keepBusy(bench: Bench, topics: string[], sinks: RecordingSink[]): void {
  sinks[0]!.within = () => bench.clock.spend(10);
  for (let flush = 0; flush < 2; flush += 1) {
    bench.publish(topics);
    bench.clock.turn();
  }
  sinks[0]!.within = () => undefined;
  for (const sink of sinks) sink.log.length = 0;
}

describe("live delivery", () => {
  test("sends the messages published after subscribing, in one batch per flush", () => {
    const bench = new Bench();
    bench.publish(["a"]);
    const { sink, subscription } = subscribe(bench, "a");
    bench.publish(["a", "b"]);
    bench.publish(["a"]);
    expect(sink.log).toEqual([]);
    bench.clock.turn();
    expect(sink.log).toEqual([[2, 4]]);
    expect(subscription).toMatchObject({ cursor: 4, behind: false });
  });

  test("does not send unflushed earlier messages to a subscriber that joins before the flush", () => {
    const bench = new Bench();
    const first = subscribe(bench, "a");
    bench.publish(["a"]);
    const second = subscribe(bench, "a");
    bench.publish(["a"]);
    bench.clock.turn();
    expect(first.sink.log).toEqual([[1, 2]]);
    expect(second.sink.log).toEqual([[2]]);
  });

  test("keeps a subscriber's cursor at the newest position, or just before the first matching message that is still queued", () => {
    const bench = new Bench();
    const { subscription } = subscribe(bench, "a");
    bench.publish(["b", "b"]);
    expect(subscription.cursor).toBe(2);
    bench.publish(["b", "a", "b"]);
    expect(subscription.cursor).toBe(3);
    bench.clock.turn();
    expect(subscription.cursor).toBe(5);
  });

  test("gives successive batches of a topic broker adjacent position ranges", () => {
    const bench = new Bench();
    const { sink } = subscribe(bench, "a/+");
    for (const names of [["a/1"], ["b", "b"], ["a/2", "b"], ["a/1"]]) {
      bench.publish(names);
      bench.clock.advance(100);
    }
    expect(sink.batches.map(({ after, through }) => [after, through])).toEqual([
      [0, 1],
      [1, 5],
      [5, 6],
    ]);
  });

  test.each([
    ["one filter", () => "a"],
    ["a filter each", (nth: number) => `t/${nth}`],
  ])(
    "serves many subscribers with %s over several turns, in order and without blocking others",
    (_, filterOf) => {
      const bench = new Bench({ flushReadersMax: 4 });
      const all = Array.from({ length: 20 }, (_, nth) => subscribe(bench, filterOf(nth)));
      const topics = [...new Set(all.map((_, nth) => filterOf(nth)))];
      const other = subscribe(bench, "other").sink;
      for (const { sink } of all) sink.within = () => bench.clock.spend(1);
      const served = (): number => all.filter(({ sink }) => sink.log.length > 0).length;
      bench.publish(topics);
      bench.clock.turn();
      expect(served()).toBe(4);
      expect(all[19]!.subscription.cursor).toBe(topics.length - 1);
      bench.publish(["other"]);
      bench.clock.turn();
      expect([served(), other.log.length]).toEqual([8, 1]);
      bench.publish(topics);
      for (let turn = 0; turn < 20; turn += 1) bench.clock.advance(50);
      const first = (nth: number): number => 1 + (nth % topics.length);
      expect(all.map(({ sink }) => sink.log.flat())).toEqual(
        all.map((_, nth) => [first(nth), first(nth) + topics.length + 1]),
      );
    },
  );

  test("takes about the same share of time whether or not a flush is split over several event loop turns", () => {
    const flushesOf = (flushReadersMax: number): number => {
      const bench = new Bench({ flushReadersMax });
      const all = Array.from({ length: 20 }, () => subscribe(bench, "a"));
      for (const { sink } of all) sink.within = () => bench.clock.spend(3);
      for (let turn = 0; turn < 500; turn += 1) {
        bench.publish(["a"]);
        bench.clock.advance(1);
      }
      return all[0]!.sink.log.length;
    };
    expect(flushesOf(100)).toBeGreaterThan(5);
    expect(flushesOf(8)).toBeLessThan(1.5 * flushesOf(100));
  });

  test("tells every subscriber its new cursor when another topic advances it in the middle of a flush", () => {
    const bench = new Bench({ flushReadersMax: 1 });
    const told: number[] = [];
    for (let nth = 0; nth < 3; nth += 1) {
      const { sink } = subscribe(bench, "a");
      Object.assign(sink, {
        within: () => bench.clock.spend(1),
        moved: (cursor: number) => (told[nth] = cursor),
      });
    }
    bench.publish(["a"]);
    bench.clock.turn();
    bench.publish(["b"]);
    for (let turn = 0; turn < 5; turn += 1) bench.clock.turn();
    expect(told).toEqual([2, 2, 2]);
  });

  test("splits a log entry that exceeds the batch limit into several batches", () => {
    const bench = new Bench({ flushMessagesMax: 4 });
    const { sink, subscription } = subscribe(bench, "a");
    bench.publish(Array<string>(10).fill("a"));
    bench.clock.turn();
    expect(sink.log).toEqual([
      [1, 2, 3, 4],
      [5, 6, 7, 8],
      [9, 10],
    ]);
    expect(subscription.behind).toBe(false);
  });

  test.each([
    ["payloads", 60, 0],
    ["properties", 1, 59],
  ])(
    "flushes a queue that is full of %s at once, without flushing the other queues",
    (_, payload, properties) => {
      const bench = new Bench({ flushBytesMax: 100 });
      const [a, b] = [crowd(bench, "a"), crowd(bench, "b")];
      keepBusy(bench, ["a", "b"], [a, b]);
      bench.publish(["a", "b"], payload, properties);
      bench.publish(["a"], payload, properties);
      bench.clock.turn();
      expect([a.log, b.log]).toEqual([[[5, 7]], []]);
      bench.clock.advance(50);
      expect([a.log, b.log]).toEqual([[[5, 7]], [[6]]]);
    },
  );

  test("under load, delays a topic with many subscribers, but not one with few or one that was idle", () => {
    const bench = new Bench();
    const [busy, quiet] = [crowd(bench, "busy"), crowd(bench, "quiet")];
    const { sink: lone } = subscribe(bench, "lone");
    keepBusy(bench, ["busy", "lone"], [busy, lone]);
    bench.publish(["busy", "lone", "quiet"]);
    bench.clock.turn();
    bench.publish(["busy", "lone"]);
    bench.clock.turn();
    expect([busy.log, lone.log, quiet.log]).toEqual([[], [[6], [9]], [[7]]]);
    bench.clock.advance(50);
    expect(busy.log).toEqual([[5, 8]]);
  });

  test("delays the flush of a message with many subscribers, even if each of them has different filters", () => {
    const bench = new Bench();
    const sinks = Array.from(
      { length: FEW_READERS + 1 },
      (_, nth) => subscribe(bench, ["all", `own/${nth}`]).sink,
    );
    keepBusy(bench, ["all"], sinks);
    bench.publish(["all"]);
    bench.publish(["own/0"]);
    bench.clock.turn();
    expect([sinks[0]!.log, sinks[1]!.log]).toEqual([[[3, 4]], []]);
    bench.clock.advance(50);
    expect(sinks[1]!.log).toEqual([[3]]);
  });

  test("records how long messages waited for their flush", () => {
    const bench = new Bench();
    subscribe(bench, "a");
    bench.publish(["a"]);
    bench.clock.spend(20);
    bench.clock.turn();
    expect(bench.deliverySeconds).toEqual([0.02]);
  });
});

describe("deleting a topic", () => {
  test("ends an exact subscription after its last messages, and a new topic of that name is separate", async () => {
    const bench = new Bench();
    const old = subscribe(bench, "a");
    const wild = subscribe(bench, "#");
    bench.publish(["a"]);
    bench.delete("a");
    expect(old.sink.log).toEqual([[1], "deleted"]);
    const fresh = subscribe(bench, "a");
    bench.publish(["a"]);
    await bench.settle();
    expect(old.sink.log).toEqual([[1], "deleted"]);
    expect(fresh.sink.log).toEqual([[2]]);
    expect(wild.sink.positions).toEqual([1, 2]);
  });

  test("lets a subscriber subscribe again from within its topicDeleted callback", async () => {
    const bench = new Bench();
    const sink = new RecordingSink();
    const again = new RecordingSink();
    sink.topicDeleted = () => void subscribe(bench, "a", null, again);
    subscribe(bench, "a", null, sink);
    bench.publish(["a"]);
    bench.delete("a");
    bench.publish(["a"]);
    await bench.settle();
    expect([sink.log, again.log]).toEqual([[[1]], [[2]]]);
  });

  test("ends a lagging subscription at once, unless it has a pending filter change", async () => {
    const bench = new Bench();
    const ends = subscribe(bench, "a");
    const goesOn = subscribe(bench, "a");
    for (const { sink } of [ends, goesOn]) sink.room = 0;
    bench.publish(["a"]);
    bench.clock.turn();
    goesOn.subscription.change(filterSet("b"));
    bench.publish(["b"]);
    bench.delete("a");
    expect(ends.sink.log).toEqual([[], "deleted"]);
    goesOn.sink.room = 10;
    goesOn.subscription.resume();
    await bench.settle();
    expect(goesOn.sink.log).toEqual([[], [2]]);
  });
});

describe("a subscriber that arrives after a topic's deletion gets none of its messages", () => {
  test.each([
    ["flushed and cached", (bench: Bench) => bench.clock.turn()],
    ["still waiting to be flushed", () => undefined],
  ])("when they are %s", async (_, pass) => {
    const bench = new Bench();
    const [live, exact] = [subscribe(bench, "w/#"), subscribe(bench, "w/a")];
    bench.publish(["w/a", "w/b", "w/a"]);
    pass(bench);
    bench.delete("w/b");
    const late = subscribe(bench, "w/#", 0);
    await bench.settle();
    expect([live.sink.positions, late.sink.positions, exact.sink.positions]).toEqual([
      [1, 2, 3],
      [1, 3],
      [1, 3],
    ]);
  });

  test("when they are in a page that was being read, which is then cached without them", async () => {
    const bench = new Bench();
    bench.publish(["w/a", "w/b"]);
    bench.store.recentAbove = Number.POSITIVE_INFINITY;
    const { read } = bench.store;
    // Simulates a disk read that found the message before the topic was deleted.
    bench.store.read = async (query) => {
      const page = { messages: [...bench.store.messages], next: query.through, trimmedThrough: 0 };
      await read.call(bench.store, query);
      return page;
    };
    const first = subscribe(bench, "w/#", 0);
    bench.clock.turn();
    bench.delete("w/b");
    const joins = subscribe(bench, "w/#", 0);
    await bench.settle();
    const late = subscribe(bench, "w/#", 0);
    await bench.settle();
    for (const { sink } of [first, joins, late]) expect(sink.positions).toEqual([1]);
    expect(bench.store.reads).toBe(1);
  });

  test("when the name is reused and another subscriber resubscribed at once", async () => {
    const bench = new Bench();
    const sink = new RecordingSink();
    sink.topicDeleted = () => void subscribe(bench, "a");
    subscribe(bench, "a", null, sink);
    subscribe(bench, "a");
    bench.publish(["a"]);
    bench.delete("a");
    bench.publish(["a"]);
    const late = subscribe(bench, "a", 0);
    await bench.settle();
    expect(late.sink.positions).toEqual([2]);
  });

  test.each([
    ["cached", (bench: Bench) => bench.clock.turn()],
    ["not flushed yet", () => undefined],
  ])("when the deletion came in a snapshot and they are %s", async (_, pass) => {
    const bench = new Bench();
    subscribe(bench, "#");
    bench.publish(["a", "b"]);
    pass(bench);
    bench.install(() => bench.delete("a"));
    const late = subscribe(bench, "#", 0);
    await bench.settle();
    expect(late.sink.positions).toEqual([2]);
  });
});

describe("a misbehaving subscriber", () => {
  test.each(["deliver", "isWritable"] as const)(
    "whose %s throws is closed with the error, and other subscribers are unaffected",
    (method) => {
      const bench = new Bench();
      const bad = new RecordingSink();
      bad[method] = () => {
        throw new Error("broken socket");
      };
      subscribe(bench, "a", null, bad);
      const good = subscribe(bench, "a");
      bench.publish(["a"]);
      bench.clock.turn();
      expect(bad.log.at(-1)).toBe("failed broken socket");
      expect(good.sink.log).toEqual([[1]]);
      expect(bench.errors.map(String)).toEqual(["Error: broken socket"]);
      expect(bench.brokers.stats().subscriptions).toBe(1);
    },
  );

  test("whose failed() also throws has both errors reported to the node", () => {
    const bench = new Bench();
    const bad = new RecordingSink();
    bad.deliver = bad.failed = () => {
      throw new Error("broken");
    };
    subscribe(bench, "a", null, bad);
    bench.publish(["a"]);
    bench.clock.turn();
    expect(bench.errors).toHaveLength(2);
  });

  test("can close itself and another subscription from within deliver", () => {
    const bench = new Bench();
    const [one, two] = [subscribe(bench, "a"), subscribe(bench, "a")];
    one.sink.within = () => {
      one.subscription.close();
      two.subscription.close();
    };
    bench.publish(["a"]);
    bench.clock.turn();
    bench.publish(["a"]);
    bench.clock.advance(100);
    expect([one.sink.log, two.sink.log]).toEqual([[[1]], []]);
    expect(bench.brokers.stats()).toMatchObject({ brokers: 0, queuedMessages: 0 });
  });
});

test("a subscriber with no filters gets no messages, and its cursor still advances to the newest position", async () => {
  const bench = new Bench();
  bench.publish(["a"]);
  const { sink, subscription } = subscribe(bench, [], 0);
  await bench.settle();
  expect(sink.log).toEqual([]);
  expect(subscription).toMatchObject({ cursor: 1, behind: false });
});

test("stop() ends all subscriptions, and nothing is delivered afterwards", () => {
  const bench = new Bench();
  const { sink } = subscribe(bench, "a");
  bench.publish(["a"]);
  bench.brokers.stop();
  bench.clock.advance(100);
  expect(sink.log).toEqual([]);
  expect(bench.brokers.stats()).toMatchObject({ brokers: 0, subscriptions: 0 });
});

test("flushNow() delivers the queued messages immediately", () => {
  const bench = new Bench();
  const { sink } = subscribe(bench, "a");
  bench.publish(["a"]);
  bench.brokers.flushNow();
  expect(sink.log).toEqual([[1]]);
});
