/** What live subscribers may rely on, told one case at a time; no-gap-no-repeat.test.ts tries all of it at once. */
import { describe, expect, test } from "vitest";
import { FEW_READERS } from "../../../src/topics/topic-broker.js";
import { Bench, filterSet, RecordingSink, subscribe } from "./fan-out-bench.js";

/** Subscribes more than a few readers, and returns the sink of one. */
function crowd(bench: Bench, filter: string): RecordingSink {
  for (let reader = 0; reader < FEW_READERS; reader += 1) subscribe(bench, filter);
  return subscribe(bench, filter).sink;
}

/** Two slow flushes in a row, after which the scheduler rests. */
function keepBusy(bench: Bench, topics: string[], sinks: RecordingSink[]): void {
  sinks[0]!.within = () => bench.clock.spend(10);
  for (let flush = 0; flush < 2; flush += 1) {
    bench.publish(topics);
    bench.clock.turn();
  }
  sinks[0]!.within = () => undefined;
  for (const sink of sinks) sink.log.length = 0;
}

describe("live", () => {
  test("gets what is published after it came, a batch a flush", () => {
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

  test("joins between publish and flush: what was applied before it came is not for it", () => {
    const bench = new Bench();
    const first = subscribe(bench, "a");
    bench.publish(["a"]);
    const second = subscribe(bench, "a");
    bench.publish(["a"]);
    bench.clock.turn();
    expect(first.sink.log).toEqual([[1, 2]]);
    expect(second.sink.log).toEqual([[2]]);
  });

  test("with nothing of its own published its cursor is the head, and before what waits otherwise", () => {
    const bench = new Bench();
    const { subscription } = subscribe(bench, "a");
    bench.publish(["b", "b"]);
    expect(subscription.cursor).toBe(2);
    bench.publish(["b", "a", "b"]);
    expect(subscription.cursor).toBe(3);
    bench.clock.turn();
    expect(subscription.cursor).toBe(5);
  });

  test("ranges of successive batches of a broker touch", () => {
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
    "a crowd with %s is served over several turns, in order and without holding up others",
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

  test("a crowd's flushes in pieces leave publishers the same rests as whole ones", () => {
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

  test("a paused flush tells its readers how far other topics have moved their cursors", () => {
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

  test("an entry larger than a batch comes in several", () => {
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
  ])("a queue that is full of %s does not wait for its turn, and flushes alone", (_, payload, properties) => {
    const bench = new Bench({ flushBytesMax: 100 });
    const [a, b] = [crowd(bench, "a"), crowd(bench, "b")];
    keepBusy(bench, ["a", "b"], [a, b]);
    bench.publish(["a", "b"], payload, properties);
    bench.publish(["a"], payload, properties);
    bench.clock.turn();
    expect([a.log, b.log]).toEqual([[[5, 7]], []]);
    bench.clock.advance(50);
    expect([a.log, b.log]).toEqual([[[5, 7]], [[6]]]);
  });

  test("while messages for many readers wait, one for few readers leaves at once, and so does the first in a long time", () => {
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

  test("the readers of a message count together, whatever else they follow", () => {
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

  test("says how long messages waited", () => {
    const bench = new Bench();
    subscribe(bench, "a");
    bench.publish(["a"]);
    bench.clock.spend(20);
    bench.clock.turn();
    expect(bench.deliverySeconds).toEqual([0.02]);
  });
});

describe("deleted topics", () => {
  test("exact: the last messages, then the end; the same name is a new topic", async () => {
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

  test("a sink may come again from within", async () => {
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

  test("behind: told at once; with another filter set in store it goes on with that", async () => {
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

describe("who comes after a topic was deleted gets nothing of it", () => {
  test.each([
    ["flushed and kept", (bench: Bench) => bench.clock.turn()],
    ["still waiting to be flushed", () => undefined],
  ])("%s", async (_, pass) => {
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

  test("with a page that was being read meanwhile, which is kept without it", async () => {
    const bench = new Bench();
    bench.publish(["w/a", "w/b"]);
    bench.store.recentAbove = Number.POSITIVE_INFINITY;
    const { read } = bench.store;
    // As a read of the disk that had found the message before the topic went.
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

  test("of the same name: a subscriber that came again at once keeps nothing alive", async () => {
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
    ["kept", (bench: Bench) => bench.clock.turn()],
    ["waiting", () => undefined],
  ])("also when it went within a snapshot: %s", async (_, pass) => {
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

describe("sinks that misbehave", () => {
  test.each(["deliver", "isWritable"] as const)(
    "%s throws: closed with an error, nobody else harmed",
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

  test("failing at being told of the failure is told to the node", () => {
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

  test("closing itself and others from within a batch", () => {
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

test("an empty set of filters gets nothing and is never behind for long", async () => {
  const bench = new Bench();
  bench.publish(["a"]);
  const { sink, subscription } = subscribe(bench, [], 0);
  await bench.settle();
  expect(sink.log).toEqual([]);
  expect(subscription).toMatchObject({ cursor: 1, behind: false });
});

test("stopped: no timer, no call, no subscription is left", () => {
  const bench = new Bench();
  const { sink } = subscribe(bench, "a");
  bench.publish(["a"]);
  bench.brokers.stop();
  bench.clock.advance(100);
  expect(sink.log).toEqual([]);
  expect(bench.brokers.stats()).toMatchObject({ brokers: 0, subscriptions: 0 });
});

test("flushNow hands over what waits", () => {
  const bench = new Bench();
  const { sink } = subscribe(bench, "a");
  bench.publish(["a"]);
  bench.brokers.flushNow();
  expect(sink.log).toEqual([[1]]);
});
