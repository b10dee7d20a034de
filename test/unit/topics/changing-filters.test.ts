/** Tests that when a subscriber changes its filters, each message is matched against the filters in effect when it was published. */
import { describe, expect, test } from "vitest";
import { Bench, filterSet, subscribe } from "./fan-out-bench.ts";

test("a live subscriber's filter change applies only to messages that are published after it", () => {
  const bench = new Bench();
  const { sink, subscription } = subscribe(bench, "a");
  bench.publish(["a", "b"]);
  subscription.change(filterSet("b"));
  expect(sink.log).toEqual([[1]]);
  bench.publish(["a", "b"]);
  bench.clock.turn();
  expect(sink.log).toEqual([[1], [4]]);
  expect(bench.brokers.stats().brokers).toBe(1);
});

test("a lagging subscriber gets each range of messages by the filters that applied to it", async () => {
  const bench = new Bench();
  const { sink, subscription } = subscribe(bench, "a");
  sink.room = 0;
  for (const filters of ["b", "#", "c"]) {
    bench.publish(["a", "b", "c"]);
    subscription.change(filterSet(filters));
  }
  bench.publish(["a", "b", "c"]);
  await bench.settle();
  sink.room = 100;
  subscription.resume();
  await bench.settle();
  expect(sink.positions).toEqual([1, 5, 7, 8, 9, 12]);
  expect(subscription).toMatchObject({ cursor: 12, behind: false });
});

test("a lagging subscriber with hundreds of filter changes misses no message, though it may get some from just before a change", async () => {
  const bench = new Bench();
  const { sink, subscription } = subscribe(bench, "a");
  sink.room = 0;
  bench.publish(["a"]);
  const early: number[] = [];
  const wanted: number[] = [];
  for (let i = 0; i < 300; i += 1) {
    early.push(bench.publish([`f/${i}`])[0]!.position);
    subscription.change(filterSet(...Array.from({ length: i + 1 }, (_, at) => `f/${at}`)));
    wanted.push(bench.publish([`f/${i}`])[0]!.position);
  }
  sink.room = 1_000;
  subscription.resume();
  await bench.settle();
  expect(sink.positions.filter((position) => !early.includes(position))).toEqual([1, ...wanted]);
  expect(subscription).toMatchObject({ cursor: 601, behind: false });
});

describe("follow() with a list of filter changes", () => {
  const way = (after: number, first: string, ...changes: (readonly [number, string])[]) => ({
    after,
    filters: filterSet(first),
    changes: changes.map(([at, filter]) => ({ at, filters: filterSet(filter) })),
  });

  test("replaces all pending changes of a lagging subscriber", async () => {
    const bench = new Bench();
    const { sink, subscription } = subscribe(bench, "a");
    sink.room = 1;
    bench.publish(["a", "a", "b"]);
    bench.clock.turn();
    subscription.change(filterSet("c"));
    bench.publish(["a", "b", "c"]);
    subscription.follow(way(1, "a", [2, "b"], [5, "a"]));
    expect(sink.log).toEqual([[1]]);
    bench.publish(["a", "b", "c"]);
    sink.room = 100;
    subscription.resume();
    await bench.settle();
    expect(sink.positions).toEqual([1, 2, 3, 5, 7]);
    expect(subscription).toMatchObject({ cursor: 9, behind: false });
  });

  test("applies to a live subscriber's unflushed messages, and can rewind it", async () => {
    const bench = new Bench();
    const { sink, subscription } = subscribe(bench, "a");
    bench.publish(["a", "b"]);
    subscription.follow(way(0, "a", [1, "b"]));
    await bench.settle();
    expect(sink.positions).toEqual([1, 2]);
    subscription.follow(way(0, "b"));
    bench.publish(["a", "b"]);
    await bench.settle();
    expect(sink.positions).toEqual([1, 2, 2, 4]);
  });

  test("accepts 300 changes, and builds each filter set only when it is reached", async () => {
    const bench = new Bench();
    const { sink, subscription } = subscribe(bench, []);
    let made = 0;
    const changes = Array.from({ length: 300 }, (_, at) => ({
      at,
      get filters() {
        made += 1;
        return filterSet(`f/${at}`);
      },
    }));
    for (let i = 0; i < 300; i += 1) bench.publish([`f/${i}`]);
    sink.room = 1;
    subscription.follow({ after: 0, filters: filterSet(), changes });
    await bench.settle();
    expect([sink.positions, made]).toEqual([[1], 1]);
    sink.room = 1_000;
    subscription.resume();
    await bench.settle();
    expect([sink.positions.length, made]).toEqual([300, 300]);
  });
});

test("a filter change at a position that this node has not reached yet takes effect only at that position", async () => {
  const bench = new Bench();
  const { sink, subscription } = subscribe(bench, "a");
  bench.publish(["a"]);
  await bench.settle();
  subscription.follow({ after: 1, filters: filterSet("a"), changes: [{ at: 3, filters: filterSet("#") }] });
  await bench.settle();
  expect(subscription.cursor).toBe(1);
  bench.install(() => bench.append(["a", "b", "b"]));
  await bench.settle();
  expect(sink.positions).toEqual([1, 2, 4]);
});
