/** Checks that every planted bug still fits the source. `npm run campaign mutants` checks that the simulator finds them. */
import { expect, it } from "vitest";
import { mismatches } from "./mismatches.ts";
import { MUTANTS } from "./mutants.ts";

it("each text that a planted bug replaces occurs exactly once", () => {
  expect(MUTANTS.flatMap(mismatches)).toEqual([]);
});
