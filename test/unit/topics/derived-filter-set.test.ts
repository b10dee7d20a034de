/** Tests that a filter set that was derived through many changes behaves like one that is built from scratch. */
import { expect, test } from "vitest";
import { seededRandom } from "../../../load/lib/support.ts";
import { partsOf } from "../../../src/topics/filter.ts";
import { type Filter, FilterSet } from "../../../src/topics/filter-set.ts";
import { sample } from "../../support/effort.ts";
import { Bench, RecordingSink } from "./fan-out-bench.ts";

const OWN = 7;
const TOPICS = ["a", "b", "$x"].flatMap((first) => Array.from({ length: 4 }, (_, at) => `${first}/${at}`));
const NAMES = [...TOPICS, "#", "a/#", "b/+", "+/1", "+/+", "$x/#"];
const PADDING = Array.from({ length: 40 }, (_, at): Filter => ({ filter: `pad/${at}`, qos: 1 }));

/** Yields each version of a set under random changes, with an equal set that is built from scratch. */
function* versions(seed: number, steps: number): Iterable<readonly [derived: FilterSet, built: FilterSet]> {
  const random = seededRandom(seed);
  const pick = <Item>(items: readonly Item[]): Item => items[Math.floor(random() * items.length)]!;
  const variety = seed % 3 === 0 ? 0.02 : 0.3;
  const optionsOf = (filter: string): Filter => ({
    filter,
    qos: random() < variety ? 2 : 1,
    noLocal: random() < variety,
    subscriptionId: random() < variety ? pick([1, 2]) : 0,
    ...(random() < variety && {
      within: pick([[], [pick(NAMES)], [pick(TOPICS), "a/#"]]),
      except: random() < 0.3 ? [pick(TOPICS)] : undefined,
    }),
  });
  const model = new Map(PADDING.map((it) => [it.filter, it]));
  let set = new FilterSet(PADDING, OWN);
  for (let step = 0; step < steps; step += 1) {
    const names = [pick(NAMES), pick(NAMES)].slice(0, pick([1, 2]));
    const changes = new Map(names.map((name) => [name, random() < 0.55 ? undefined : optionsOf(name)]));
    for (const [name, filter] of changes) {
      if (filter === undefined) model.delete(name);
      else model.set(name, filter);
    }
    // A second set that is derived from the same one must not disturb it.
    if (random() < 0.02) set.with(new Map([["#", { filter: "#", qos: 0 }]]), OWN);
    set = set.with(changes, OWN);
    yield [set, new FilterSet(model.values(), OWN)];
  }
}

function behaviourOf(set: FilterSet): unknown {
  const known = (topic: string, publisher: number) =>
    set.matches(topic) && set.knownMatchOf(topic, publisher);
  return {
    size: set.size,
    excluding: set.excluding,
    except: set.except.toSorted(),
    key: new FilterSet(set.asked, OWN).key,
    parts: set.filters.map(({ filter }) => filter),
    named: NAMES.map((name) => set.get(name) && partsOf(set.get(name)!)),
    matches: TOPICS.map((it) => [set.matchFor(it), set.matchFor(it, OWN), known(it, 0), known(it, OWN)]),
  };
}

const SEEDS = Array.from({ length: sample(6, 100) }, (_, seed) => seed + 1);

test.each(SEEDS)(
  "every version equals the set built from scratch, even after later changes (seed %i)",
  (seed) => {
    const all = [...versions(seed, 250)];
    expect(all.filter(([derived]) => derived.isDerived).length).toBeGreaterThan(200);
    for (const [derived, built] of all) expect(behaviourOf(derived)).toEqual(behaviourOf(built));
  },
);

test.each(SEEDS)(
  "a subscriber gets the messages that its current version matches (seed %i)",
  async (seed) => {
    const bench = new Bench();
    const sink = new RecordingSink();
    const subscription = bench.brokers.subscribe({ filters: new FilterSet(PADDING), sink, after: null });
    const expected: number[] = [];
    let step = 0;
    for (const [derived, built] of versions(seed, 250)) {
      subscription.change(derived);
      for (const { topic, position } of bench.publish(TOPICS))
        if (built.matches(topic.name)) expected.push(position);
      step += 1;
      if (step % 20 === 10) sink.room = 5;
      if (step % 20 !== 0 && step < 250) continue;
      sink.room = Number.POSITIVE_INFINITY;
      subscription.resume();
      await bench.settle();
    }
    expect(sink.positions).toEqual(expected);
    subscription.close();
    expect([bench.errors, bench.brokers.stats().brokers, bench.brokers.filterBytes]).toEqual([[], 0, 0]);
  },
);

test("a set whose filters keep changing does not keep growing", () => {
  let set = new FilterSet(PADDING);
  for (let at = 0; at < 5_000; at += 1) {
    const added: Filter = { filter: `reply/${at}`, qos: 0 };
    set = set.with(new Map([[added.filter, added]]), 0).with(new Map([[added.filter, undefined]]), 0);
    expect(set.footprint.parts).toBeLessThan(20 * PADDING.length);
  }
});
