/** Tests that the topic tree finds the same names as `filterMatches`, after any additions and removals. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { filterMatches, isTopicFilter } from "../../../src/base/topic-names/topic-name.ts";
import { TopicTree } from "../../../src/state-machine/topics/topic-tree.ts";

const level = fc.constantFrom("a", "b", "", "$x");
const name = fc
  .array(level, { minLength: 1, maxLength: 4 })
  .map((levels) => levels.join("/"))
  .filter((text) => text !== "");
const filter = fc
  .array(fc.constantFrom("a", "b", "", "$x", "+", "#"), { minLength: 1, maxLength: 5 })
  .map((levels) => levels.join("/"))
  .filter(isTopicFilter);

it("the topic tree finds the same topics as testing each name against the filters", async () => {
  const change = fc.record({ name, isAdded: fc.boolean() });
  await fc.assert(
    fc.property(
      fc.array(change, { maxLength: 40 }),
      fc.array(filter, { maxLength: 5 }),
      (changes, filters) => {
        const tree = new TopicTree();
        const names = new Map<string, number>();
        for (const [id, { name, isAdded }] of changes.entries()) {
          if (isAdded) tree.add({ id, name });
          else tree.remove(name);
          if (isAdded) names.set(name, id);
          else names.delete(name);
        }
        const afresh = new TopicTree();
        for (const [name, id] of names) afresh.add({ id, name });
        expect(tree.memoryBytes).toBe(afresh.memoryBytes);
        const found = new Set<number>();
        for (const one of filters) tree.find(one, found);
        const matching = [...names].filter(([text]) => filters.some((one) => filterMatches(one, text)));
        expect([...found].sort()).toEqual(matching.map(([, id]) => id).sort());
      },
    ),
    { numRuns: 2_000 },
  );
});
