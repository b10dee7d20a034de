/** Tests that readers of a wildcard filter find what plain matching finds, and visit little else. */
import * as fc from "fast-check";
import { describe, expect, test, vi } from "vitest";
import { candidatesFor } from "../../../src/base/topic-names/filter-candidates.ts";
import { filterMatches, isTopicFilter } from "../../../src/base/topic-names/topic-name.ts";
import { topicsOf } from "../../../src/replica/topic-directory.ts";
import { Holdings } from "../../../src/state-machine/holdings.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import type { TopicRef } from "../../../src/state-machine/message.ts";
import { LevelIndex } from "../../../src/state-machine/topics/level-index.ts";
import { topicSteps } from "../../../src/state-machine/topics/topic-steps.ts";
import { TopicTree } from "../../../src/state-machine/topics/topic-tree.ts";
import { Topics } from "../../../src/state-machine/topics/topics.ts";
import { FilterSet } from "../../../src/topics/filter-set.ts";
import { PresentTopics, selectTopics } from "../../../src/topics/topic-selection.ts";

/** The same topics in each structure that searches them. */
class Fleet {
  readonly topics = new Topics(new Holdings(), () => undefined);
  readonly tree = new TopicTree();
  readonly present = new PresentTopics(topicsOf(() => ({ topics: this.topics }) as unknown as Machine));

  constructor(names: Iterable<string> = []) {
    for (const name of names) this.toggle(name);
  }

  toggle(name: string): void {
    const known = this.topics.byName(name);
    if (known === undefined) {
      const fields = { user: "", retention: {}, createdAtMs: 0, nextOffset: 0, isNamed: false };
      const { ref } = this.topics.create(name, fields);
      this.tree.add(ref);
      this.present.created(ref);
    } else {
      this.topics.delete(known);
      this.tree.remove(name);
      this.present.deleted(known.ref);
    }
  }

  names(ids: Iterable<number>): (string | undefined)[] {
    return [...ids].map((id) => this.topics.byId(id)?.name).sort();
  }

  selected(filters: readonly string[]): (string | undefined)[] | "predicate" {
    for (;;) {
      const selection = selectTopics(
        new FilterSet(filters.map((filter) => ({ filter, qos: 0 }))),
        this.present,
      );
      if (selection !== null) return "ids" in selection ? this.names(selection.ids) : "predicate";
    }
  }

  candidates(filter: string): string[] {
    return candidatesFor(filter, this.topics.inOrder(Infinity) ?? [], this.topics).map(({ name }) => name);
  }

  stepped(filters: readonly string[], prefix = "", after: string | null = null, limit = 100): string[] {
    return [...topicSteps(this.topics, { filters, prefix, after, limit })].flat().map(({ name }) => name);
  }
}

const LEVELS = ["a", "b", "a!", "", "ø", "$a"];
const name = fc
  .array(fc.constantFrom(...LEVELS), { minLength: 1, maxLength: 4 })
  .map((levels) => levels.join("/"))
  .filter((text) => text !== "");
const filter = fc
  .array(fc.constantFrom(...LEVELS, "+", "+", "+", "#"), { minLength: 1, maxLength: 5 })
  .map((levels) => levels.join("/"))
  .filter(isTopicFilter);

function* fleetOf(devices: number): Iterable<string> {
  for (let device = 0; device < devices; device += 1) {
    yield `tele/${device}/state`;
    yield `cmd/${device}/alarm`;
    if (device < 100) yield `tele/${device}/alarm`;
    if (device < 100) yield `tele/gateway${device}`;
  }
}

describe("a search by wildcard filter", () => {
  test("finds the same topics as plain matching while topics come and go", async () => {
    // These names make a walk of the tree expensive enough that it uses the index.
    const otherNames = Array.from({ length: 140 }, (_, n) => [`n${n}/a`, `a/n${n}/b`]).flat();
    const round = fc.record({
      changes: fc.array(name, { minLength: 20, maxLength: 120, size: "max" }),
      filters: fc.uniqueArray(filter, { minLength: 1, maxLength: 4 }),
      prefix: fc.constantFrom("", "", "a", "a/", "$"),
      after: fc.option(name),
      limit: fc.constantFrom(1, 1_000),
    });
    await fc.assert(
      fc.property(fc.array(round, { minLength: 10, maxLength: 20 }), (rounds) => {
        const fleet = new Fleet(otherNames);
        const asked: string[][] = [];
        for (const { changes, filters: latest, prefix, after, limit } of rounds) {
          for (const changed of changes) fleet.toggle(changed);
          asked.push(latest);
          // Repeating the first filters tests a table that has lived through many changes.
          for (const filters of [asked[0] ?? [], latest]) {
            const matches = (text: string): boolean => filters.some((one) => filterMatches(one, text));
            const expected = [...fleet.topics.names()].filter(matches).sort();
            const found = new Set<number>();
            for (const one of filters) fleet.tree.find(one, found);
            expect(fleet.names(found)).toEqual(expected);
            expect(fleet.selected(filters)).toEqual(expected);
            for (const one of filters) {
              const own = expected.filter((text) => filterMatches(one, text));
              expect(fleet.topics.namesMatching(one).toSorted()).toEqual(own);
              expect(fleet.candidates(one).filter((text) => filterMatches(one, text))).toEqual(own);
            }
            expect(fleet.stepped(filters, prefix, after, limit).filter(matches)).toEqual(
              expected.filter((text) => text.startsWith(prefix) && text > (after ?? "")),
            );
          }
        }
      }),
      { seed: 141, numRuns: 25 },
    );
  });

  describe.each([1_000, 10_000])("among %i devices", (devices) => {
    const fleet = new Fleet(fleetOf(devices));

    test.each(["tele/+/alarm", "tele/+/alarm/#", "tele/+", "+/+"])(
      "visits only the matches of %s",
      (asked) => {
        expect(fleet.selected([asked])).toHaveLength(100);
        expect(fleet.stepped([asked])).toHaveLength(100);
        expect(fleet.candidates(asked)).toHaveLength(100);
        const allNames = vi.spyOn(fleet.topics, "names");
        expect(fleet.topics.namesMatching(asked)).toHaveLength(100);
        expect(allNames).not.toHaveBeenCalled();
        fleet.tree.find(asked, new Set());
        expect(fleet.tree.find(asked, new Set())).toBeLessThan(1_200);
      },
    );
  });
});

describe("the index of levels", () => {
  function indexOf(names: Iterable<string>): { index: LevelIndex; topics: TopicRef[]; passes: () => number } {
    const topics = [...names].map((text, id) => ({ id, name: text }));
    let passes = 0;
    const index = new LevelIndex({
      size: () => topics.length,
      forEach: (visit) => {
        passes += 1;
        for (const topic of topics) visit(topic);
      },
      has: () => true,
    });
    return { index, topics, passes: () => passes };
  }

  test("serves all filters of one shape, and new topics, from one pass", () => {
    const { index, topics, passes } = indexOf(fleetOf(1_000));
    for (let n = 0; n < 300; n += 1) {
      const topic = { id: topics.length, name: `new${n}/x/alarm` };
      topics.push(topic);
      index.changed(topic, 1);
      expect(index.matching(`new${n}/+/alarm`)).toEqual([topic]);
    }
    expect(passes()).toBe(1);
  });

  test("stays complete when it outgrows a table", () => {
    const { index, topics, passes } = indexOf([]);
    for (let id = 0; id < 1_000; id += 1) {
      const topic = { id, name: `tele/${id}/alarm` };
      topics.push(topic);
      index.changed(topic, 1);
      expect(index.matching("tele/+/alarm")?.length).toBe(id + 1);
    }
    expect(passes()).toBeLessThan(6);
  });

  test("does not pass over all topics for each lookup when there are too many shapes", () => {
    const { index, passes } = indexOf(fleetOf(10_000));
    for (let n = 0; n < 200; n += 1) index.matching(`${"+/".repeat(1 + (n % 50))}x`);
    expect(passes()).toBeLessThan(30);
  });
});
