/** Compares a sorted set with a plain sort, and counts its comparisons. */
import { expect, it } from "vitest";
import { SortedSet } from "../../../common/sorted-set.ts";
import { seededRandom } from "../../support/seeded-random.ts";

const ascending = (one: number, other: number) => one - other;

it("the order equals a plain sort, and a snapshot keeps its items while the set changes", () => {
  const random = seededRandom(1);
  const [set, plain] = [new SortedSet(ascending), new Set<number>()];
  for (const addedRatio of [1, 0.9, 0.5, 0.1, 0, 0, 0, 0.8]) {
    const [snapshot, before] = [set.snapshot(), [...plain].sort(ascending)];
    for (let nth = 0; nth < 6_000; nth += 1) {
      const item = Math.floor(random.unit() * 2_000);
      const isAdded = random.unit() < addedRatio;
      set[isAdded ? "add" : "remove"](item);
      plain[isAdded ? "add" : "delete"](item);
    }
    expect([...snapshot]).toEqual(before);
    for (const first of [0, 700, 1_999, 2_000])
      expect([...set.from((item) => item >= first)]).toEqual(
        [...plain].filter((item) => item >= first).sort(ascending),
      );
  }
});

it("a change takes few comparisons in a large set", () => {
  let comparisons = 0;
  const set = new SortedSet<number>((one, other) => {
    comparisons += 1;
    return one - other;
  });
  for (let item = 0; item < 50_000; item += 1) set.add(item);
  comparisons = 0;
  set.remove(12_345);
  set.add(12_345);
  expect(comparisons).toBeLessThan(40);
});
