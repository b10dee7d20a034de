/** Runs a fixed range of seeds with three and five voters. Every invariant must hold. For longer runs, use `npm run sim`. */
import { expect, test } from "vitest";
import { sample } from "../support/effort.ts";
import type { Size } from "./profile.ts";
import { runAll, SLICE_TIMEOUT_MS, total, totalFaults, violations } from "./runner/slice.ts";

const many: readonly (readonly [Size, number])[] = [
  [3, sample(12, 40)],
  [5, 15],
];
test.each(many)(
  "with %i voters and membership changes, there is one history, one leader per term, no stale read, and equal final states",
  async (nodes, seeds) => {
    // Five voters get a longer fault phase, because their membership seldom changes in the shortest runs.
    const results = await runAll(nodes, seeds, nodes === 5 ? 1_200 : 0);
    expect(violations(results)).toEqual([]);
    expect(total(results, "crashes")).toBeGreaterThan(2 * seeds);
    expect(total(results, "publishes")).toBeGreaterThan(20 * seeds);
    expect(total(results, "reads")).toBeGreaterThan(20 * seeds);
    const changes = totalFaults(results, "member added") + totalFaults(results, "member removed");
    expect(changes).toBeGreaterThan(seeds / 30);
    expect(total(results, "wipes")).toBeGreaterThan(0);
  },
  SLICE_TIMEOUT_MS,
);
