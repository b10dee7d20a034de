/** Tests that a subscriber with many filters can leave and return without work for each filter. */
import { afterEach, expect, it, vi } from "vitest";
import { TopicTrie } from "../../../src/base/topic-names/topic-trie.ts";
import type { FilterSet } from "../../../src/topics/filter-set.ts";
import { TopicOrder } from "../../../src/topics/topic-order.ts";
import { Bench, filterSet, RecordingSink, subscribe } from "./fan-out-bench.ts";

afterEach(() => void vi.restoreAllMocks());

const setOf = (count: number, prefix = "dev"): FilterSet =>
  filterSet(...Array.from({ length: count }, (_, at) => `${prefix}/${at}/#`));

/** Subscribes after a position, and leaves once it has caught up. Returns the positions that it received. */
async function visit(
  bench: Bench,
  filters: FilterSet,
  after: number,
  live: string[] = [],
): Promise<number[]> {
  const sink = new RecordingSink();
  const subscription = bench.brokers.subscribe({ filters, sink, after });
  await bench.settle();
  bench.publish(live);
  await bench.settle();
  subscription.close();
  return sink.positions;
}

it("a subscriber that returns has none of its 4,000 filters routed or looked up again", async () => {
  const bench = new Bench({ fanoutBytesMax: 2 ** 28 });
  const filters = setOf(4_000);
  bench.publish(["dev/1/a", "dev/2/a"]);
  expect(await visit(bench, filters, 0, ["dev/1/a"])).toEqual([1, 2, 3]);
  bench.publish(["dev/1/a", "other", "dev/2/a", "dev/3/new"]);
  bench.delete("dev/2/a");
  filters.matches("dev/1/a");
  const work = [
    vi.spyOn(TopicTrie.prototype, "add"),
    vi.spyOn(TopicTrie.prototype, "remove"),
    vi.spyOn(TopicOrder.prototype, "matching"),
  ];
  expect(await visit(bench, filters, 3, ["dev/1/a", "dev/4/new"])).toEqual([4, 7, 8, 9]);
  expect(work.map(({ mock }) => mock.calls.length)).toEqual([0, 0, 0]);
});

it("a subscriber that returns finds its new topics among more than are remembered", async () => {
  const bench = new Bench();
  const filters = setOf(40);
  bench.publish(["dev/1/a"]);
  await visit(bench, filters, 0);
  bench.publish(["dev/2/a", ...Array.from({ length: 2_000 }, (_, at) => `other/${at}`)]);
  expect(await visit(bench, filters, 1)).toEqual([2]);
});

it("nothing is queued for the filters of a subscriber that has left", async () => {
  const bench = new Bench();
  const { sink } = subscribe(bench, "dev/1/a");
  await visit(bench, setOf(40), 0, ["dev/1/a"]);
  bench.publish(["dev/1/a", "dev/2/a"]);
  expect(bench.brokers.stats()).toMatchObject({ brokers: 1, queuedMessages: 1 });
  await bench.settle();
  expect(sink.positions).toEqual([1, 2]);
  expect(await visit(bench, setOf(40), 3, ["dev/1/a"])).toEqual([4]);
});

it("the filters of subscribers that have left are removed beyond the memory limit", async () => {
  const bench = new Bench({ fanoutBytesMax: 32 * 100_000 });
  const removed = vi.spyOn(TopicTrie.prototype, "remove");
  for (let nth = 0; nth < 10; nth += 1) await visit(bench, setOf(100, `${nth}`), 0);
  expect(removed).toHaveBeenCalledTimes(900);
  await visit(bench, setOf(1_000), 0);
  expect(removed).toHaveBeenCalledTimes(1_900);
  expect(await visit(bench, setOf(100, "0"), 0, ["0/1/a"])).toEqual([1]);
});
