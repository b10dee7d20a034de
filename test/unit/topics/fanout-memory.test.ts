/** Tests that fan-out memory stays within the node's limit with many filters and topics, and that every subscriber is served. */
import { expect, it } from "vitest";
import { Bench, filterSet, RecordingSink } from "./fan-out-bench.ts";

const TOTAL_BYTES = 100_000;
const CARS = Array.from({ length: 500 }, (_, index) => `cars/${index}`);
const POSITIONS = CARS.map((_, index) => index + 1);

/** Subscribes to all cars, with a different filter set for each sink. */
function maps(bench: Bench, count: number, more: { latestMs?: number; after?: number } = {}) {
  return Array.from({ length: count }, (_, user) => {
    const sink = new RecordingSink();
    const filters = filterSet("cars/+", `users/${user}`);
    return { sink, subscription: bench.brokers.subscribe({ filters, sink, after: null, ...more }) };
  });
}

function pass({ clock }: Bench, ms: number): void {
  for (let left = ms; left > 0; left -= 10) clock.advance(10);
}

it("many latest-value subscribers with different filters stay within the memory limit, and are all served in one interval", () => {
  const bench = new Bench({ fanoutBytesMax: TOTAL_BYTES });
  const readers = maps(bench, 40, { latestMs: 60_000 });
  const used: number[] = [];
  for (const { sink } of readers)
    sink.within = () => void used.push(bench.brokers.notedBytes + bench.brokers.filterBytes);
  bench.publish(CARS);
  pass(bench, 10_000);
  expect(Math.max(...used)).toBeLessThan(TOTAL_BYTES);
  for (const { sink } of readers) expect(sink.positions).toEqual(POSITIONS);
  expect([bench.errors, bench.brokers.filterBytes]).toEqual([[], 0]);
});

it.each([500, 5_000])(
  "stalled subscribers with lists of %i topics do not block others, and are served when they resume",
  async (count) => {
    const bench = new Bench({ fanoutBytesMax: TOTAL_BYTES });
    const names = Array.from({ length: count }, (_, index) => `cars/${index}`);
    const positions = bench.publish(names).map(({ position }) => position);
    const readers = maps(bench, 20, { latestMs: 1_000, after: 0 });
    for (const { sink } of readers.slice(0, -1)) sink.room = 10;
    pass(bench, 60_000);
    expect(bench.brokers.filterBytes).toBeLessThan(TOTAL_BYTES);
    expect(readers.at(-1)?.sink.positions).toEqual(positions);
    for (const { sink, subscription } of readers) {
      sink.room = Number.POSITIVE_INFINITY;
      subscription.resume();
    }
    await bench.settle();
    for (const { sink } of readers) expect(sink.positions).toEqual(positions);
    expect([bench.errors, bench.brokers.filterBytes]).toEqual([[], 0]);
  },
);

it("a burst beyond the memory limit of live queues is delivered from the store, and then delivery is live again", async () => {
  const bench = new Bench({ fanoutBytesMax: TOTAL_BYTES });
  const readers = maps(bench, 40);
  bench.publish(CARS.slice(0, 490));
  bench.publish(CARS.slice(490));
  expect(8 * bench.brokers.stats().queuedMessages).toBeLessThan(TOTAL_BYTES / 4);
  await bench.settle();
  for (const { sink } of readers) expect(sink.positions).toEqual(POSITIONS);
  bench.publish(new Array(1_000).fill("users/0"));
  expect(bench.brokers.stats()).toMatchObject({ behind: 0, queuedMessages: 1_000 });
});

it("when many subscribers replay from disk, reads stay only a few pages ahead of delivery", async () => {
  const bench = new Bench();
  bench.publish(CARS.slice(0, 10), 9_000);
  bench.store.recentAbove = Number.POSITIVE_INFINITY;
  const readers = maps(bench, 300, { after: 0 });
  // Make each subscriber use up a whole event loop turn, so that disk reads are faster than delivery.
  for (const { sink } of readers)
    sink.isWritable = () => {
      bench.clock.spend(100);
      return true;
    };
  let [served, aheadMax] = [0, 0];
  for (let turn = 0; turn < 10_000 && served < readers.length; turn += 1) {
    bench.clock.advance(10);
    while (bench.store.lateReads > 0) await bench.store.land();
    served = readers.filter(({ sink }) => sink.log.length > 0).length;
    aheadMax = Math.max(aheadMax, bench.store.reads - served);
  }
  expect(served).toBe(readers.length);
  expect(aheadMax).toBeLessThan(40);
});

it("latest-value subscribers with different filters read the stored values once for all, and then free them", async () => {
  const readsOf = async (count: number) => {
    const bench = new Bench({ catchUpPageMessagesMax: 50 });
    bench.publish(CARS);
    bench.store.recentAbove = Number.POSITIVE_INFINITY;
    const readers = maps(bench, count, { latestMs: 1_000, after: 0 });
    for (let step = 0; step < 100; step += 1) {
      pass(bench, 10);
      await bench.settle();
    }
    for (const { sink } of readers) expect(sink.positions).toEqual(POSITIONS);
    expect(bench.brokers.notedBytes).toBe(0);
    return bench.store.reads;
  };
  // The rounds that ask for a page while its first read is in flight still read it themselves.
  expect(await readsOf(400)).toBeLessThan(1.5 * (await readsOf(40)));
});
