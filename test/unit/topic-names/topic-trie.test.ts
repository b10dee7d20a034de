import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import { TopicTrie } from "../../../src/base/topic-names/topic-trie.ts";
import { seededRandom } from "../../support/seeded-random.ts";

// A small alphabet, so that filters and names often match. It includes an empty level and `$`.
const level = fc.constantFrom("a", "b", "", "$a", "ab");
const name = fc.array(level, { minLength: 1, maxLength: 5 }).map((levels) => levels.join("/"));
const filter = fc
  .tuple(fc.array(fc.oneof(level, fc.constant("+")), { maxLength: 4 }), fc.boolean())
  .filter(([levels, rest]) => levels.length > 0 || rest)
  .map(([levels, rest]) => [...levels, ...(rest ? ["#"] : [])].join("/"));

describe("the trie returns the same matches as a scan of all filters", () => {
  test("after any additions and removals", async () => {
    const step = fc.record({ filter, value: fc.nat(7), remove: fc.boolean() });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40 }), fc.array(name, { maxLength: 10 }), (steps, names) => {
        const trie = new TopicTrie<number>();
        const pairs = new Map<string, { filter: string; value: number }>();
        for (const { filter, value, remove } of steps) {
          const pair = `${value} ${filter}`;
          if (remove) {
            trie.remove(filter, value);
            pairs.delete(pair);
          } else {
            trie.add(filter, value);
            pairs.set(pair, { filter, value });
          }
        }
        for (const name of names) {
          const expected = new Set<number>();
          for (const pair of pairs.values()) if (filterMatches(pair.filter, name)) expected.add(pair.value);
          expect([...trie.match(name)].sort()).toEqual([...expected].sort());
        }
        for (const { filter, value } of pairs.values()) trie.remove(filter, value);
        expect(trie.isEmpty).toBe(true);
      }),
      { numRuns: 500 },
    );
  });

  test("while filters with long common prefixes are added and removed", () => {
    const random = seededRandom(9);
    const pick = (from: readonly string[]): string => from[Math.floor(random.unit() * from.length)]!;
    const levels = (rare: readonly string[]): string =>
      Array.from({ length: 1 + random.unit() * 7 }, () => (random.unit() < 0.75 ? "a" : pick(rare))).join(
        "/",
      );
    const trie = new TopicTrie<string>();
    const held = new Set<string>();
    for (let step = 0; step < 5_000; step += 1) {
      const filter = levels(["+", "", "ab"]) + pick(["", "/#", "/+"]);
      trie.add(filter, filter);
      held.add(filter);
      const gone = held.size > 8 ? pick([...held]) : levels(["+", ""]);
      trie.remove(gone, gone);
      held.delete(gone);
      const name = levels(["", "ab"]);
      expect([...trie.match(name)].sort()).toEqual([...held].filter((it) => filterMatches(it, name)).sort());
    }
  });

  test("while all filters of up to two levels plus `#`, each with several values, are removed", () => {
    const levels = ["a", "b", "", "+"];
    const filters = levels
      .flatMap((one) => [one, ...levels.flatMap((two) => [`${one}/${two}`, `${one}/${two}/#`]), `${one}/#`])
      .concat("#");
    const pairs = filters.flatMap((filter) =>
      [0, 1, 2].map((value) => ({ filter, value: `${value} ${filter}` })),
    );
    const trie = new TopicTrie<string>();
    for (const { filter, value } of pairs) trie.add(filter, value);
    const random = seededRandom(4);
    while (pairs.length > 0) {
      for (const name of ["a", "a/b", "/", "b//a", "$a/b", "a/b/c"]) {
        const expected = pairs.filter(({ filter }) => filterMatches(filter, name)).map(({ value }) => value);
        expect([...trie.match(name)].sort()).toEqual(expected.sort());
      }
      const [gone] = pairs.splice(Math.floor(random.unit() * pairs.length), 1);
      trie.remove(gone!.filter, gone!.value);
    }
    expect(trie.isEmpty).toBe(true);
  });

  test("and filterMatches, the scan's matcher, agrees with a level-by-level reference", async () => {
    await fc.assert(
      fc.property(filter, name, (filter, name) => {
        expect(filterMatches(filter, name)).toBe(matchesByLevels(filter.split("/"), name.split("/")));
      }),
      { numRuns: 2_000 },
    );
  });
});

function matchesByLevels(filter: string[], name: string[]): boolean {
  if (name[0]!.startsWith("$") && (filter[0] === "+" || filter[0] === "#")) return false;
  const rest = filter.indexOf("#");
  if (rest === -1 && filter.length !== name.length) return false;
  if (rest > name.length) return false;
  return filter
    .slice(0, rest === -1 ? undefined : rest)
    .every((part, at) => part === "+" || part === name[at]);
}

test("the filter trie returns a value once, even if it is stored under several matching filters", () => {
  const trie = new TopicTrie<string>();
  for (const filter of ["#", "a/#", "a/+", "a/b"]) trie.add(filter, "x");
  expect([...trie.match("a/b")]).toEqual(["x"]);
  trie.remove("a/+", "x");
  expect([...trie.match("a/b")]).toEqual(["x"]);
});

test("removing an absent filter or value from the trie changes nothing", () => {
  const trie = new TopicTrie<string>();
  trie.add("a/b", "x");
  for (const filter of ["a", "a/b/c", "a/#", "z"]) trie.remove(filter, "x");
  trie.remove("a/b", "y");
  expect([...trie.match("a/b")]).toEqual(["x"]);
});
