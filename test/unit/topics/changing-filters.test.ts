/** A subscriber that wants other filters while it is served: each stretch of the stream by those that were asked for it. */
import { describe, expect, test } from "vitest";
import { Bench, filterSet, subscribe } from "./fan-out-bench.js";

test("live: what is before the present head comes by the old ones", () => {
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

test("behind: each stretch by the filters that were asked for it", async () => {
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

test("behind, hundreds of times: what comes after a change is never missed, and what comes too early is from just before", async () => {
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

describe("following another way", () => {
  const way = (after: number, first: string, ...changes: (readonly [number, string])[]) => ({
    after,
    filters: filterSet(first),
    changes: changes.map(([at, filter]) => ({ at, filters: filterSet(filter) })),
  });

  test("behind: in place of everything that was still to come", async () => {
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

  test("live: with what waits for a flush, or once more from further back", async () => {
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

  test("as many changes as there are, none of them made before it is come to", async () => {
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

test("a change beyond the head, as a snapshot brings it, waits for the messages before it", async () => {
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
