/** The `Random` port with a seed: the same seed always gives the same numbers. */
import { seededRandom as seededUnits } from "../../load/lib/support.js";
import { type Random, randomFrom } from "../../src/base/runtime/random.js";

export function seededRandom(seed: number): Random {
  return randomFrom(seededUnits(seed));
}
