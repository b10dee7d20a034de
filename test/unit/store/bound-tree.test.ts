/** Compares the search for the highest bounds with a plain sort, and counts the bounds that it reads. */
import { expect, it } from "vitest";
import { Bound, Bounded, BoundTree } from "../../../src/store/messages/memory/bound-tree.ts";
import { seededRandom } from "../../support/seeded-random.ts";

function forest(seed: number) {
  const random = seededRandom(seed);
  const below = (end: number) => Math.floor(random.unit() * end);
  const [tree, leaves] = [new BoundTree<Bounded>(), new Map<number, Bounded>()];
  const counts = { reads: 0 };
  const set = (number: number) => {
    const bound = new Bound();
    bound.include(below(50), random.tag(8));
    const leaf = leaves.get(number) ?? new Bounded();
    const get = () => {
      counts.reads += 1;
      return bound;
    };
    Object.defineProperty(leaf, "bytes", { get, configurable: true });
    if (leaves.has(number)) leaf.changed();
    else tree.add(number, leaf);
    leaves.set(number, leaf);
  };
  const remove = (number: number) => {
    const leaf = leaves.get(number);
    if (leaves.delete(number)) tree.remove(number, leaf!);
  };
  const first = (count: number) => {
    const found: Bounded[] = [];
    for (const leaf of tree.highest("bytes", () => found.length < count)) found.push(leaf);
    return found.map(({ bytes }) => bytes);
  };
  const plainSort = () =>
    Array.from(leaves.values(), ({ bytes }) => bytes)
      .filter(({ value }) => value > 0)
      .sort((one, other) => other.value - one.value || (one.name < other.name ? -1 : 1));
  return { tree, counts, below, set, remove, first, plainSort };
}

it("the leaves come in the order of a plain sort after changes and removals", () => {
  const { below, set, remove, first, plainSort } = forest(1);
  const anyNumber = () => below(300) + below(3) * 60_000_000;
  for (let round = 0; round < 30; round += 1) {
    for (let nth = below(300); nth > 0; nth -= 1) set(anyNumber());
    for (let nth = below(round % 5 === 4 ? 5_000 : 50); nth > 0; nth -= 1) remove(anyNumber());
    const count = round % 2 === 0 ? 5 : 1_000;
    expect(first(count)).toEqual(plainSort().slice(0, count));
  }
});

it("a search yields each leaf once, even if bounds change and other searches run meanwhile", () => {
  const { tree, below, set, first } = forest(2);
  for (let number = 0; number < 500; number += 1) set(number);
  const found: Bounded[] = [];
  for (const leaf of tree.highest("bytes", () => true)) {
    found.push(leaf);
    set(below(500));
    first(3);
  }
  expect(new Set(found).size).toBe(found.length);
  expect(found.length).toBeGreaterThan(450);
});

it.each([1_000, 10_000])("a search reads few bounds among %i leaves after a few have changed", (size) => {
  const { counts, below, set, first } = forest(size);
  for (let number = 0; number < size; number += 1) set(number);
  first(10);
  for (let nth = 0; nth < 3; nth += 1) set(below(size));
  counts.reads = 0;
  first(10);
  expect(counts.reads).toBeLessThan(150);
});
