/** Tests how lagging subscribers catch up, one case at a time. no-gap-no-repeat.test.ts combines all cases at random. */
import { describe, expect, test, vi } from "vitest";
import { Bench, filterSet, RecordingSink, subscribe } from "./fan-out-bench.ts";

describe("a subscriber that catches up from the store", () => {
  test("gets the stored messages after its position, and then continues with live ones", async () => {
    const bench = new Bench({ catchUpPageMessagesMax: 2 });
    bench.publish(["a", "b", "a", "a", "a"]);
    const { sink, subscription } = subscribe(bench, "a", 1);
    expect(sink.log).toEqual([]);
    expect(subscription).toMatchObject({ cursor: 1, behind: true });
    await bench.settle();
    expect(sink.log).toEqual([[3, 4], [5]]);
    expect(subscription.behind).toBe(false);
    bench.publish(["a"]);
    await bench.settle();
    expect(sink.log).toEqual([[3, 4], [5], [6]]);
  });

  test("has its pages cached only if other subscribers use the same filters", async () => {
    const bench = new Bench();
    bench.publish(["a", "a"]);
    const read = vi.spyOn(bench.store, "readRecent");
    for (const reads of [1, 2, 2]) {
      const { sink } = subscribe(bench, "a", 0);
      await bench.settle();
      expect(sink.log).toEqual([[1, 2]]);
      expect(read).toHaveBeenCalledTimes(reads);
    }
  });

  test("gets a message that is published during a slow read once, after the older messages", async () => {
    const bench = new Bench();
    bench.publish(["a", "a"]);
    bench.store.recentAbove = Number.POSITIVE_INFINITY;
    const { sink } = subscribe(bench, "a", 0);
    bench.clock.turn();
    bench.publish(["a"]);
    bench.clock.turn();
    expect(sink.log).toEqual([]);
    await bench.settle();
    expect(sink.log).toEqual([[1, 2], [3]]);
  });

  test("is paused while it cannot accept more, and after `resume` continues from the last message that it accepted", async () => {
    const bench = new Bench();
    const { sink, subscription } = subscribe(bench, "a");
    sink.room = 2;
    bench.publish(["a", "a", "a"]);
    await bench.settle();
    expect(sink.log).toEqual([[1, 2]]);
    expect(subscription).toMatchObject({ cursor: 2, behind: true });
    bench.publish(["a"]);
    await bench.settle();
    expect(sink.log).toEqual([[1, 2]]);
    sink.room = 10;
    subscription.resume();
    await bench.settle();
    expect(sink.log).toEqual([[1, 2], [3], [4]]);
    expect(subscription.behind).toBe(false);
  });

  test("can call `resume` from within `deliver`", async () => {
    const bench = new Bench();
    const { sink, subscription } = subscribe(bench, "a");
    sink.room = 1;
    sink.within = () => {
      sink.room = 1;
      subscription.resume();
    };
    bench.publish(["a", "a", "a"]);
    await bench.settle();
    expect(sink.positions).toEqual([1, 2, 3]);
  });

  test("is told of a gap for messages that retention removed, and then gets the rest", async () => {
    const bench = new Bench();
    bench.publish(["a", "b", "a", "a"]);
    bench.store.trim(bench.topics.get("a")!.id, 3);
    const { sink } = subscribe(bench, "a", 0);
    const other = subscribe(bench, "b", 0);
    await bench.settle();
    expect(sink.log).toEqual(["gap 0-3", [4]]);
    expect(other.sink.log).toEqual([[2]]);
  });

  test("is told of one gap for a topic that lost messages to retention, and still gets older messages of other topics", async () => {
    const bench = new Bench();
    bench.publish(["a", "b", "a", "b", "a", "b"]);
    bench.store.trim(bench.topics.get("a")!.id, 5);
    const { sink } = subscribe(bench, "#", 0);
    await bench.settle();
    expect(sink.log).toEqual(["gap 0-5", [2, 4, 6]]);
  });

  test("is told of a gap only once, even if it accepts nothing afterwards", async () => {
    const bench = new Bench();
    bench.publish(["a", "a"]);
    bench.store.trim(bench.topics.get("a")!.id, 1);
    const { sink, subscription } = subscribe(bench, "a", 0);
    sink.gap = (after, resumedAt) => {
      sink.log.push(`gap ${after}-${resumedAt}`);
      sink.room = 0;
    };
    await bench.settle();
    expect(sink.log).toEqual(["gap 0-1", []]);
    sink.room = 10;
    subscription.resume();
    await bench.settle();
    expect(sink.log).toEqual(["gap 0-1", [], [2]]);
  });

  test("is told of a gap only up to where it changed its filter, even if another subscriber shares the same read", async () => {
    const bench = new Bench({ recentBatchBytesMax: 8_000 });
    bench.publish(["a", "a"]);
    const changing = subscribe(bench, "a", 0);
    changing.sink.room = 0;
    changing.subscription.change(filterSet("b"));
    bench.publish(["b", "a", "a", "a"]);
    await bench.settle();
    // Publish a large message, which evicts the earlier batch from the cache.
    subscribe(bench, "large").sink.room = 0;
    bench.publish(["large"], 7_000);
    await bench.settle();
    bench.store.trim(bench.topics.get("a")!.id, 5);
    const other = subscribe(bench, "a", 0);
    await bench.settle();
    expect(other.sink.log).toEqual(["gap 0-5", [6]]);
    changing.sink.room = 10;
    changing.subscription.resume();
    await bench.settle();
    expect(changing.sink.log).toEqual(["gap 0-2", [3]]);
  });

  test("causes no read for a topic that does not exist yet, and gets that topic's later messages", async () => {
    const bench = new Bench();
    bench.publish(["b", "b"]);
    const { sink } = subscribe(bench, "a", 0);
    await bench.settle();
    expect(bench.store.reads).toBe(0);
    bench.publish(["a"]);
    await bench.settle();
    expect(sink.log).toEqual([[3]]);
  });

  test("with a wildcard gets the messages of a topic that is created meanwhile", async () => {
    const bench = new Bench({ catchUpPageMessagesMax: 2 });
    bench.publish(["a/1", "a/1", "a/1"]);
    const { sink, subscription } = subscribe(bench, "a/#", 0);
    sink.room = 1;
    await bench.settle();
    bench.publish(["a/new", "b", "a/1"]);
    sink.room = 100;
    subscription.resume();
    await bench.settle();
    expect(sink.positions).toEqual([1, 2, 3, 4, 6]);
  });

  test.each([
    ["few topics", 5, 5, ["ids"]],
    ["few matching topics among many", 300, 9_000, ["ids"]],
    ["very many matching topics", 5_000, 5_000, ["accepts", "filters"]],
  ])(
    "has its topics selected by a list of ids or by a predicate, whichever suits %s",
    async (_, matching, count, keys) => {
      const bench = new Bench();
      const asked: string[] = [];
      const { readRecent } = bench.store;
      bench.store.readRecent = (query) => {
        asked.push(...Object.keys(query.topics));
        return readRecent.call(bench.store, query);
      };
      bench.publish(
        Array.from({ length: count }, (_, index) => (index < matching ? `a/${index}` : `b/${index}`)),
      );
      const { sink } = subscribe(bench, "a/+", 0);
      await bench.settle();
      expect(sink.positions).toHaveLength(matching);
      expect(new Set(asked)).toEqual(new Set(keys));
    },
  );

  test("has its topics selected by id for narrow filters, and by predicate for wide ones", () => {
    const bench = new Bench();
    const topics = Array.from({ length: 5_000 }, (_, index) => bench.create(`a/${index}/${index % 2}`));
    const ids = (...filters: string[]) => bench.brokers.selection(filterSet(...filters));
    const ready = () => "ids" in ids("a/7/#");
    expect(ready()).toBe(false);
    expect(ready()).toBe(true);
    expect(ids("a/7/#", "a/8/+", "a/9/1", "a/7/1", "b")).toEqual({
      ids: [topics[7]?.id, topics[8]?.id, topics[9]?.id],
    });
    const half = ids("a/+/0", "b");
    expect("ids" in half && half.ids).toHaveLength(2_500);
    const all = ids("a/+/+", "b");
    expect("accepts" in all && topics.filter(({ id }) => all.accepts(id))).toHaveLength(5_000);
  });

  test("is failed by a read error only if it was waiting for that read", async () => {
    const bench = new Bench();
    bench.publish(["a", "b"]);
    bench.store.recentAbove = Number.POSITIVE_INFINITY;
    const [one, two, other] = [subscribe(bench, "a", 0), subscribe(bench, "a", 0), subscribe(bench, "b", 0)];
    bench.clock.turn();
    bench.store.failNext(new Error("bad disk"));
    await bench.settle();
    expect(one.sink.log).toEqual(["failed bad disk"]);
    expect(two.sink.log).toEqual(["failed bad disk"]);
    expect(other.sink.log).toEqual([[2]]);
    expect(bench.brokers.stats()).toMatchObject({ brokers: 1, subscriptions: 1 });
  });

  test("takes a bounded time per event loop turn", async () => {
    const bench = new Bench({ catchUpPageMessagesMax: 1 });
    bench.publish(Array<string>(100).fill("a"));
    const sinks = Array.from({ length: 20 }, () => {
      const sink = new RecordingSink();
      sink.within = () => bench.clock.spend(1);
      return subscribe(bench, "a", 0, sink).sink;
    });
    bench.clock.turn();
    expect(sinks.flatMap(({ positions }) => positions).length).toBeLessThan(20);
    await bench.settle();
    for (const { positions } of sinks) expect(positions).toHaveLength(100);
  });
});

describe("messages and topics that change without a publish", () => {
  test("messages stored before the start are replayed on request, but not delivered live", async () => {
    const bench = new Bench();
    bench.append(["a", "a"]);
    const live = subscribe(bench, "a");
    const replay = subscribe(bench, "a", 1);
    bench.publish(["a"]);
    await bench.settle();
    expect(live.sink.log).toEqual([[3]]);
    expect(replay.sink.positions).toEqual([2, 3]);
  });

  test("a message that was already read from the store is not repeated when it is published", async () => {
    const bench = new Bench();
    const first = bench.append(["a", "a"]);
    const { sink } = subscribe(bench, "a", 0);
    bench.brokers.publish(first);
    bench.publish(["a"]);
    await bench.settle();
    expect(sink.positions).toEqual([1, 2, 3]);
  });

  test.each(["restored", "the next publish", "a turn"])(
    "a snapshot's messages are delivered when the trigger is: %s",
    async (how) => {
      const bench = new Bench();
      const { sink } = subscribe(bench, "a");
      bench.publish(["a"]);
      const bring = (): unknown => bench.append(["a", "b", "a"]);
      if (how === "restored") bench.install(bring);
      else bring();
      if (how === "the next publish") bench.publish(["a"]);
      await bench.settle();
      expect(sink.positions).toEqual(how === "the next publish" ? [1, 2, 4, 5] : [1, 2, 4]);
    },
  );

  test.each(["a", "#"])(
    "after a snapshot deletes and recreates a topic, a lagging subscriber of %s gets none of the old topic's messages",
    async (filter) => {
      const bench = new Bench();
      bench.publish(["a", "a"]);
      const { sink, subscription } = subscribe(bench, filter, 0);
      sink.room = 1;
      await bench.settle();
      bench.install(() => {
        bench.delete("a");
        bench.create("b");
        bench.create("a");
      });
      bench.publish(["b", "a"]);
      sink.room = Number.POSITIVE_INFINITY;
      subscription.resume();
      await bench.settle();
      // The unread messages of the deleted topic are gone, also from the cache.
      expect(sink.log.flat()).toEqual(filter === "#" ? [1, 3, 4] : [1, "deleted"]);
    },
  );

  test("a topic deletion within a snapshot ends only the subscriptions to exactly that topic", async () => {
    const bench = new Bench();
    bench.publish(["a", "b"]);
    const ended = subscribe(bench, "a");
    const others = [
      subscribe(bench, ["a", "b"]),
      subscribe(bench, "+"),
      subscribe(bench, "b"),
      subscribe(bench, "c"),
    ];
    bench.install(() => bench.delete("a"));
    bench.publish(["b", "a"]);
    await bench.settle();
    expect(ended.sink.log).toEqual(["deleted"]);
    expect(others.map(({ sink }) => sink.positions)).toEqual([[3, 4], [3, 4], [3], []]);
  });
});
