/** Tests latest-value delivery: what a subscriber gets, when it gets it, and how much work that takes. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import type { SubscribeRequest } from "../../../src/topics/subscriber.ts";
import { sample } from "../../support/effort.ts";
import { Bench, CountingEncoder, filterSet, RecordingSink, subscribe } from "./fan-out-bench.ts";

const ALL = Number.POSITIVE_INFINITY;
const cars = (count: number): string[] => Array.from({ length: count }, (_, index) => `cars/${index}`);

function latest(bench: Bench, more: Partial<SubscribeRequest> = {}, sink = new RecordingSink()) {
  const request = { filters: filterSet("cars/+"), after: null, latestMs: 1_000, sink, ...more };
  return { sink, subscription: bench.brokers.subscribe(request) };
}

async function pass({ clock, store }: Bench, ms: number): Promise<void> {
  for (let left = ms; left > 0; left -= 50) {
    clock.advance(50);
    while (store.lateReads > 0) await store.land();
    await store.land();
  }
}

it("a latest-value subscriber gets the first change at once, and then each topic's newest message per interval", async () => {
  const bench = new Bench();
  const { sink, subscription } = latest(bench);
  bench.publish(["cars/1"]);
  await pass(bench, 100);
  bench.publish(["cars/1", "cars/2", "cars/1", "other"]);
  await pass(bench, 850);
  expect([sink.log, subscription.cursor]).toEqual([[[1]], 1]);
  await pass(bench, 150);
  expect(sink.log).toEqual([[1], [3, 4]]);
  bench.publish(["other"]);
  expect([subscription.cursor, bench.clock.nextTimerMs]).toEqual([6, null]);
});

it("a latest-value subscriber resumes with one read per changed topic, however long the history is", async () => {
  const bench = new Bench();
  bench.publish(["cars/unchanged"]);
  for (const name of cars(5)) bench.publish(new Array(2_000).fill(name));
  bench.store.recentAbove = ALL;
  const readers = [latest(bench, { after: 1 }), latest(bench, { after: 1 })];
  await pass(bench, 500);
  for (const { sink } of readers) expect(sink.positions).toEqual([2_001, 4_001, 6_001, 8_001, 10_001]);
  expect(bench.store.reads).toBe(5);
});

it("latest-value delivery scans 100,000 topics only if many of them have changed", async () => {
  const bench = new Bench();
  bench.publish(cars(100_000), 0);
  const { sink } = latest(bench);
  bench.publish(["cars/7", "cars/9"]);
  await bench.settle();
  expect([sink.positions.length, bench.topicScans, bench.store.reads]).toEqual([2, 0, 1]);
  bench.publish(cars(5_000));
  await bench.settle();
  expect([sink.positions.length, bench.topicScans, bench.brokers.filterBytes]).toEqual([5_002, 1, 0]);
});

it("a group that has to search for its next round notes no topics until then", async () => {
  const bench = new Bench();
  bench.publish(cars(10_000), 0);
  const { sink } = latest(bench);
  bench.publish(["cars/0"]);
  await pass(bench, 200);
  bench.publish(cars(6_000));
  await pass(bench, 200);
  expect(bench.brokers.notedBytes).toBe(0);
  await bench.settle();
  expect([sink.positions.length, bench.topicScans]).toEqual([6_001, 1]);
  bench.publish(["cars/7"]);
  await bench.settle();
  expect([sink.positions.length, bench.topicScans]).toEqual([6_002, 1]);
});

it.each(["publish", "snapshot", "stall", "close"])(
  "latest-value delivery scans many topics in steps, and stays correct across a %s",
  async (kind) => {
    const bench = new Bench();
    bench.publish(cars(10_000), 0);
    // This subscriber stops accepting messages as soon as the scan for its topics has begun.
    const first = latest(
      bench,
      { after: 0 },
      Object.assign(new RecordingSink(), { isWritable: () => bench.topicScans === 0 }),
    );
    await pass(bench, 200);
    expect([bench.topicScans, bench.brokers.filterBytes]).toEqual([1, 0]);
    const names = ["cars/1", "cars/9999", "cars/new"];
    if (kind === "snapshot") bench.install(() => bench.append(names, 0));
    else bench.publish(names, 0);
    if (kind === "close") first.subscription.close();
    const { sink, subscription } = kind === "stall" || kind === "close" ? latest(bench, { after: 0 }) : first;
    sink.isWritable = () => true;
    subscription.resume();
    await bench.settle();
    expect(sink.positions).toEqual([...bench.newest.values()].sort((a, b) => a - b));
    first.subscription.close();
    expect([bench.errors, bench.brokers.filterBytes]).toEqual([[], 0]);
  },
);

it("the memory of changed topics is counted until the latest-value subscriber leaves", async () => {
  const bench = new Bench();
  const sink = Object.assign(new RecordingSink(), { isDrained: () => false });
  const { subscription } = latest(bench, {}, sink);
  bench.publish(cars(100));
  await pass(bench, 100);
  expect(bench.brokers.notedBytes).toBeGreaterThan(100 * 16);
  subscription.close();
  expect(bench.brokers.notedBytes).toBe(0);
});

it("latest-value subscribers that arrived at different times share encodings", async () => {
  const bench = new Bench();
  const sinks: RecordingSink[] = [];
  for (let step = 0; step < 800; step += 1) {
    if (step < 200) sinks.push(latest(bench).sink);
    bench.publish(cars(3));
    bench.clock.advance(5);
  }
  const encoder = new CountingEncoder();
  for (const { batches } of sinks) batches.at(-1)?.encodedBy(encoder);
  expect(sinks.every(({ batches }) => batches.length >= 3)).toBe(true);
  expect(encoder.calls).toBeLessThanOrEqual(11);
});

it("a latest-value subscriber that is slower than the publishers gets every topic in turn", async () => {
  const bench = new Bench({ catchUpPageMessagesMax: 2 });
  const { sink, subscription } = latest(bench, { latestMs: 10 });
  for (let step = 0; step < 30; step += 1) {
    bench.publish(cars(10));
    sink.room = 1;
    subscription.resume();
    await pass(bench, 200);
  }
  const names = sink.positions.map((position) => bench.store.messages[position - 1]?.topic.name);
  expect(names).toEqual([...cars(10), ...cars(10), ...cars(10)]);
  expect(sink.positions.at(-1)).toBeGreaterThan(200);
});

it("latest-value delivery picks no messages until the connection has drained", async () => {
  const bench = new Bench();
  let isDrained = false;
  const { sink } = latest(bench, {}, Object.assign(new RecordingSink(), { isDrained: () => isDrained }));
  for (let step = 0; step < 3; step += 1) {
    bench.publish(["cars/1"]);
    await pass(bench, 2_000);
  }
  isDrained = true;
  await bench.settle();
  expect(sink.log).toEqual([[3]]);
});

it("a latest-value subscriber is told of a gap only if a topic's newest message is lost and was not retained", async () => {
  const bench = new Bench();
  const messages = bench.publish(["cars/lost", "cars/moved", "cars/retained", "cars/moved"]);
  for (const { topic } of messages) bench.store.trim(topic.id, 3);
  bench.retained.set(bench.create("cars/retained").id, messages[2] as StoredMessage);
  const readers = [latest(bench, { after: 0 }), latest(bench, { after: 1 })];
  await bench.settle();
  expect(readers.map(({ sink }) => sink.log)).toEqual([["gap 0-1", [3, 4]], [[3, 4]]]);
});

it("a latest-value subscriber is told of a gap if a topic changed and was then removed for being empty", async () => {
  const bench = new Bench();
  const connected = latest(bench);
  bench.publish(["cars/1"]);
  bench.delete("cars/1");
  bench.endedThrough = 1;
  const resumed = latest(bench, { after: 0, latestMs: 500 });
  await bench.settle();
  expect([connected.sink.log, resumed.sink.log]).toEqual([["gap 0-1"], ["gap 0-1"]]);
});

it("a latest-value filter change applies only to later messages, and loses nothing of the remaining filters", async () => {
  const bench = new Bench();
  const { sink, subscription } = latest(bench);
  bench.publish(["cars/1", "cars/2", "vans/hidden"]);
  subscription.change(filterSet("cars/+", "vans/+"));
  bench.publish(["vans/1", "cars/2"]);
  await bench.settle();
  expect(sink.positions).toEqual([1, 4, 5]);
});

it("a latest-value subscription ends when its only topic is deleted or its read fails", async () => {
  const bench = new Bench();
  bench.publish(cars(3));
  const readers = cars(3).map((name) => latest(bench, { filters: filterSet(name), after: 0 }));
  bench.delete("cars/0");
  bench.install(() => bench.delete("cars/1"));
  bench.store.recentAbove = ALL;
  bench.store.failNext(new Error("disk"));
  await pass(bench, 300);
  expect(readers.map(({ sink }) => sink.log)).toEqual([["deleted"], ["deleted"], ["failed disk"]]);
  expect([bench.brokers.stats().subscriptions, bench.brokers.filterBytes]).toEqual([0, 0]);
});

const NAME = fc.constantFrom(...cars(6), "other");
const STEP = fc.record({
  kind: fc.constantFrom("publish", "snapshot", "delete", "trim", "reconnect", "read", "wait", "evict"),
  names: fc.array(NAME, { minLength: 1, maxLength: 25, size: "max" }),
  name: NAME,
  count: fc.nat(4),
});

it("a latest-value subscriber ends with the same values as an ordinary one, despite reconnects, retention and deletions", async () => {
  const property = fc.property(fc.array(STEP, { maxLength: 60, size: "max" }), async (steps) => {
    const bench = new Bench({
      catchUpPageMessagesMax: 3,
      catchUpPageBytesMax: 6,
      recentBatchBytesMax: 9_000,
    });
    const full = subscribe(bench, "cars/+").sink;
    const steady = latest(bench, { latestMs: 100 }).sink;
    const sink = new RecordingSink();
    const connect = () => latest(bench, { latestMs: 100, after: sink.positions.at(-1) ?? 0 }, sink);
    let { subscription } = connect();
    sink.within = () =>
      expect(sink.batches.at(-1)?.messages.every(({ topic }) => bench.byId.has(topic.id))).toBe(true);
    const read = (room: number): void => {
      sink.room = room;
      subscription.resume();
    };
    for (const { kind, names, name, count } of steps) {
      const id = bench.topics.get(name)?.id ?? 0;
      await {
        publish: () => bench.publish(names, count),
        snapshot: () => bench.install(() => bench.append(names, count)),
        delete: () => bench.delete(name),
        trim: () => bench.store.trim(id, (bench.newest.get(id) ?? 1) - 1),
        reconnect: () => {
          subscription.close();
          subscription = connect().subscription;
        },
        read: () => read(count),
        wait: () => pass(bench, 50 * count),
        evict: () => Object.assign(bench.store, { recentAbove: bench.head }),
      }[kind]();
      bench.clock.advance(10 * count);
    }
    read(ALL);
    await pass(bench, 2_000);
    await bench.settle();
    const stateOf = ({ positions }: RecordingSink) =>
      [...bench.byId.keys()].map((id) =>
        positions.findLast((at) => bench.store.messages[at - 1]?.topic.id === id),
      );
    for (const reader of [sink, steady]) {
      expect(stateOf(reader)).toEqual(stateOf(full));
      expect(reader.positions).toEqual([...new Set(reader.positions)].sort((a, b) => a - b));
      expect(reader.log.filter((entry) => typeof entry === "string")).toEqual([]);
    }
    expect([bench.errors, bench.brokers.filterBytes]).toEqual([[], 0]);
  });
  await fc.assert(property, { numRuns: sample(200, 3_000) });
});

it("the stored latest values of 100 topics take one read, however far apart they are", async () => {
  const bench = new Bench();
  for (const name of cars(100)) bench.publish([name, ...new Array(100).fill("other")]);
  bench.store.recentAbove = ALL;
  const { sink } = latest(bench, { after: 0 });
  await pass(bench, 500);
  expect(sink.positions).toEqual(Array.from({ length: 100 }, (_, at) => 1 + 101 * at));
  expect(bench.store.reads).toBe(1);
});
