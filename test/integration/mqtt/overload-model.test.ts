/** Runs the first scenarios of the overload model. `npm run model overload -- --seed S --count 1` replays one. */
import { expect, it } from "vitest";
import { scenarioOf } from "../../overload-model/scenario.ts";
import { verdictOf } from "../../overload-model/verdict.ts";

it.each([1, 2, 3, 6, 7, 12, 19, 24])("the scenario of seed %i breaks no rule of overload", async (seed) => {
  expect(await verdictOf(scenarioOf(seed))).toEqual([]);
});
