import { expect, it } from "vitest";
import { OUT_OF_REACH, TRIES } from "../../../load/campaigns/greedy/tries.ts";
import { FEATURES } from "../../../src/state-machine/features.ts";

it("the resource exhaustion campaign covers every kind of command that an ordinary user can send", () => {
  const declared = FEATURES.flatMap((feature) => Object.keys(Reflect.get(feature, "commands")));
  const tried = new Set(Object.values(TRIES).flatMap(({ kinds }): readonly string[] => kinds));
  expect([...tried, ...OUT_OF_REACH].sort()).toEqual(declared.sort());
});
