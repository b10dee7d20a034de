/** Tests `FilterSet`: the key that identifies a set of filters, topic matching, and how the options of several filters combine. */

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import { type Filter, FilterSet } from "../../../src/topics/filter-set.ts";

type Pair = readonly [filter: string, qos: 0 | 1 | 2, more?: Partial<Filter>];

function filters(...pairs: readonly Pair[]): Filter[] {
  return pairs.map(([filter, qos, more]): Filter => ({ filter, qos, ...more }));
}

function set(...pairs: readonly Pair[]): FilterSet {
  return new FilterSet(filters(...pairs));
}

const NO_LOCAL = { noLocal: true };
const AS_PUBLISHED = { retainAsPublished: true };

describe("the key of a filter set", () => {
  const local = filters(["a", 0]);
  const noLocal = filters(["a", 0, NO_LOCAL]);
  test.each([
    ["ignores the order of filters", set(["a", 0], ["b", 1]), set(["b", 1], ["a", 0]), true],
    [
      "uses the last options of a repeated filter (MQTT-3.8.4-3)",
      set(["a", 0], ["a", 2]),
      set(["a", 2]),
      true,
    ],
    ["depends on the QoS", set(["a", 0]), set(["a", 1]), false],
    ["distinguishes QoS 2 from QoS 1", set(["a", 1]), set(["a", 2]), false],
    ["depends on the filters", set(["a", 0]), set(["a/#", 0]), false],
    ["distinguishes two filters from their concatenation", set(["a", 0], ["b", 0]), set(["a0b", 0]), false],
    ["is equal for two empty sets", set(), set(), true],
    ["depends on Retain As Published", set(["a", 0]), set(["a", 0, AS_PUBLISHED]), false],
    [
      "depends on subscription identifiers",
      set(["a", 0, { subscriptionId: 1 }]),
      set(["a", 0, { subscriptionId: 2 }]),
      false,
    ],
    ["treats identifier 0 as no identifier", set(["a", 0]), set(["a", 0, { subscriptionId: 0 }]), true],
    [
      "does not confuse an identifier with a filter's prefix",
      set(["a", 0, { subscriptionId: 1 }]),
      set(["000001a", 0]),
      false,
    ],
    ["depends on No Local", new FilterSet(local, 7), new FilterSet(noLocal, 7), false],
    [
      "depends on the excluded publisher with No Local",
      new FilterSet(noLocal, 7),
      new FilterSet(noLocal, 8),
      false,
    ],
    [
      "ignores the excluded publisher without No Local",
      new FilterSet(local, 7),
      new FilterSet(local, 8),
      true,
    ],
  ])("%s", (_, one, other, equal) => {
    expect(one.key === other.key).toBe(equal);
  });
});

describe("exactTopic is set only for a single filter without wildcards", () => {
  test.each([
    ["a plain filter", set(["a/b", 1]), "a/b"],
    ["a wildcard", set(["a/+", 1]), null],
    ["the filter #", set(["#", 1]), null],
    ["two filters", set(["a", 1], ["b", 1]), null],
    ["no filter", set(), null],
  ])("with %s", (_, filterSet, expected) => {
    expect(filterSet.exactTopic).toBe(expected);
  });
});

describe("a topic matches with the highest QoS of its matching filters (MQTT 3.1.1, 3.3.5)", () => {
  const several = set(["a/+", 1], ["a/b", 0], ["#", 0], ["c/#", 2]);
  test.each([
    [several, "a/b", 1],
    [several, "c", 2],
    [several, "d", 0],
    [several, "$SYS/x", -1],
    [set(["a", 2]), "a", 2],
    [set(["a", 2]), "b", -1],
    [set(), "a", -1],
  ])("case %#", (filterSet, topic, qos) => {
    expect(filterSet.matchFor(topic)?.qos ?? -1).toBe(qos);
    expect(filterSet.matches(topic)).toBe(qos >= 0);
  });
});

const PUBLISHER = 7;

describe("the combined options of matching filters (MQTT 5.0, 3.3.4)", () => {
  const several = new FilterSet(
    filters(
      ["a/+", 1, { subscriptionId: 5 }],
      ["a/#", 0, { subscriptionId: 5, retainAsPublished: true }],
      ["a/b", 2, { subscriptionId: 9, noLocal: true }],
      ["n", 1, NO_LOCAL],
    ),
    PUBLISHER,
  );
  test.each([
    [several, "a/b", 0, { qos: 2, retainAsPublished: true, subscriptionIds: [5, 9] }],
    [several, "a/b", 8, { qos: 2, retainAsPublished: true, subscriptionIds: [5, 9] }],
    [several, "a/b", PUBLISHER, { qos: 1, retainAsPublished: true, subscriptionIds: [5] }],
    [several, "a/b/c", PUBLISHER, { qos: 0, retainAsPublished: true, subscriptionIds: [5] }],
    [several, "n", 0, { qos: 1, retainAsPublished: false, subscriptionIds: [] }],
    [several, "n", PUBLISHER, null],
    [several, "other", 0, null],
    [new FilterSet(filters(["n", 1, NO_LOCAL]), PUBLISHER), "n", PUBLISHER, null],
    [new FilterSet(filters(["n", 1, NO_LOCAL]), PUBLISHER), "n", 0, { qos: 1 }],
    [new FilterSet(filters(["n", 1]), PUBLISHER), "n", PUBLISHER, { qos: 1 }],
  ])(
    "depend on the topic and, with No Local, on the publisher (case %#)",
    (filterSet, topic, sessionNumber, match) => {
      const expected = match === null ? null : expect.objectContaining(match);
      expect(filterSet.matchFor(topic, sessionNumber)).toEqual(expected);
      // The second result comes from the cache.
      expect(filterSet.matchFor(topic, sessionNumber)).toEqual(expected);
      if (topic !== "other") expect(filterSet.knownMatchOf(topic, sessionNumber)).toEqual(expected);
    },
  );

  test("list one copy for each subscription with an identifier", () => {
    const copies = several.matchFor("a/b")?.copies?.map(({ qos, subscriptionIds }) => [qos, subscriptionIds]);
    expect(copies).toEqual([
      [0, [5]],
      [1, [5]],
      [2, [9]],
    ]);
  });

  test("list one copy per distinct identifier once more than 64 subscriptions match", () => {
    const many = Array.from({ length: 65 }, (_, levels) => ({
      filter: `${"+/".repeat(levels)}#`,
      qos: 0 as const,
      subscriptionId: 1 + (levels % 2),
    }));
    const copiesOf = (count: number) => new FilterSet(many.slice(0, count)).matchFor("/".repeat(64))?.copies;
    expect(copiesOf(64)).toHaveLength(64);
    expect(copiesOf(65)?.map(({ subscriptionIds }) => subscriptionIds)).toEqual([[1], [2]]);
  });

  test("list one copy for a subscription that permissions have split into several filters", () => {
    const one = new FilterSet([{ filter: "#", qos: 1, subscriptionId: 5, within: ["+/b", "a/+"] }]);
    const two = new FilterSet([
      { filter: "+/b", qos: 1, subscriptionId: 5 },
      { filter: "a/#", qos: 1, subscriptionId: 5, within: ["a/+"] },
    ]);
    expect(one.matchFor("a/b")).toEqual({ qos: 1, retainAsPublished: false, subscriptionIds: [5] });
    expect(two.matchFor("a/b")?.copies).toHaveLength(2);
    expect(one.key).not.toBe(two.key);
  });

  test("are known without matching the topic if all filters have the same options", () => {
    const uniform = set(["a/+", 1], ["b/+", 1]);
    expect(uniform.knownMatchOf("neither", 0)).toEqual(uniform.matchFor("a/x"));
  });
});

test("a large filter set finds the same filters as testing each one, in the same order", async () => {
  const joined = (levels: string[]) =>
    fc.array(fc.constantFrom(...levels), { minLength: 1, maxLength: 3 }).map((it) => it.join("/"));
  const filter = fc
    .tuple(joined(["a", "b", "$c", "+"]), fc.constantFrom("", "", "/#"))
    .map((it) => it.join(""));
  const one = fc.record({
    filter,
    within: fc.option(fc.array(filter, { maxLength: 2 }), { nil: undefined, freq: 2 }),
  });
  await fc.assert(
    fc.property(fc.array(one, { minLength: 30, maxLength: 60 }), joined(["a", "b", "$c"]), (all, topic) => {
      const large = new FilterSet(all.map((it, at) => ({ ...it, qos: 0, subscriptionId: at + 1 })));
      const ids = large.asked
        .filter(({ filter, within = [filter] }) => within.some((part) => filterMatches(part, topic)))
        .map(({ subscriptionId }) => subscriptionId);
      expect([large.matches(topic), large.matchFor(topic)?.subscriptionIds ?? []]).toEqual([
        ids.length > 0,
        ids,
      ]);
    }),
    { seed: 1, numRuns: 300 },
  );
});
