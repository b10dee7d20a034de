/** Tests that the sorted index of topic names finds the same matches as a scan of all names, with few comparisons. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { filterMatches, isWildcard } from "../../../src/base/topic-names/topic-name.ts";
import { TopicOrder } from "../../../src/topics/topic-order.ts";

/** Levels that sort just before and after the separator, and one that is a prefix of another. */
const level = fc.constantFrom("a", "b", "ab", "a!", "a0", "", "ø", "$a");
const name = fc.array(level, { minLength: 1, maxLength: 4 }).map((levels) => levels.join("/"));
const filter = fc
  .tuple(fc.array(fc.oneof(level, fc.constant("+")), { minLength: 0, maxLength: 4 }), fc.boolean())
  .map(([levels, isOpen]) => [...levels, ...(isOpen || levels.length === 0 ? ["#"] : [])].join("/"))
  .filter(isWildcard);

const inOrder = (names: Iterable<string>): string[] => [...names].sort();

describe("the sorted index of topic names", () => {
  test("finds a filter's matches after any additions and removals", async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.tuple(name, fc.boolean()), { maxLength: 60 }),
        fc.array(filter, { minLength: 1, maxLength: 8 }),
        (changes, filters) => {
          const order = new TopicOrder();
          const present = new Set<string>();
          for (const [changed, isAdded] of changes) {
            if (isAdded) {
              order.add(changed);
              present.add(changed);
            } else {
              order.remove(changed);
              present.delete(changed);
            }
          }
          for (const asked of filters) {
            const expected = inOrder(present).filter((one) => filterMatches(asked, one));
            expect(order.matching(asked, Number.POSITIVE_INFINITY), asked).toEqual(expected);
          }
        },
      ),
      { seed: 17, numRuns: 2_000 },
    );
  });

  test("examines only names that could match, however many others there are", () => {
    const order = new TopicOrder();
    for (let device = 0; device < 20_000; device += 1) {
      for (const topic of ["command", "settings"]) order.add(`dev/${(device * 7_919) % 20_000}/${topic}`);
    }
    expect(order.matching("dev/17/#", 3)).toEqual(["dev/17/command", "dev/17/settings"]);
    expect(order.matching("dev/17/+", 3)).toEqual(["dev/17/command", "dev/17/settings"]);
    expect(order.matching("+/17/settings", 5)).toEqual(["dev/17/settings"]);
    expect(order.matching("dev/nobody/#", 1)).toEqual([]);
    expect(order.matching("#", 1_000)).toBeNull();
    // The limit can be negative, when earlier filters of the same subscriber have already exceeded it.
    expect(order.matching("#", -1)).toBeNull();
    expect(order.matching("dev/+/command", 50_000)).toHaveLength(20_000);
    for (let device = 0; device < 20_000; device += 1) order.remove(`dev/${device}/command`);
    expect(order.matching("#", 20_001)).toHaveLength(20_000);
  });
});
