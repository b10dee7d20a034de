/** The `Random` port with a seed: the same seed always gives the same numbers. */
import { seededRandom as seededUnits } from "../../load/lib/support.ts";
import { type Random, randomFrom } from "../../src/base/runtime/random.ts";

export function seededRandom(seed: number): Random {
  return randomFrom(seededUnits(seed));
}

/** Arbitrary bytes that are the same in every run. */
export function seededBytes(length: number): Buffer {
  const next = seededUnits(length);
  return Buffer.from(Uint8Array.from({ length }, () => 256 * next()));
}
