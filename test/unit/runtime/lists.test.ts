import * as fc from "fast-check";
import { expect, it } from "vitest";
import { append, dropFirst, EMPTY } from "../../../common/lists.ts";

it("a compact list behaves like an array, and all empty lists share one constant", async () => {
  const steps = fc.array(fc.oneof(fc.constant("append"), fc.constant("append"), fc.nat(3)), {
    size: "medium",
  });
  const property = fc.property(steps, (all) => {
    const expected: number[] = [];
    let list: readonly number[] = EMPTY;
    for (const [item, step] of all.entries()) {
      if (typeof step === "number") {
        expected.splice(0, step);
        list = dropFirst(list, step);
      } else {
        expected.push(item);
        list = append(list, item);
      }
      expect(list).toEqual(expected);
      expect(list === EMPTY).toBe(expected.length === 0);
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 30 });
  expect(EMPTY).toEqual([]);
});
