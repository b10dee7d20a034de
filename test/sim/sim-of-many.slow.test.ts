/** A fixed range of simulated lives of three and five voters, in which every rule must hold. Longer runs: `npm run sim`. */
import { expect, test } from "vitest";
import { sample } from "../support/effort.js";
import type { Size } from "./profile.js";
import { runAll, SLICE_TIMEOUT_MS, total, totalFaults, violations } from "./slice.js";

const many: readonly (readonly [Size, number])[] = [
  [3, sample(12, 40)],
  [5, 15],
];
test.each(many)(
  "%i voters, who come and go: one history, one leader a term, no stale read, everybody the same in the end",
  async (nodes, seeds) => {
    // Five voters seldom change their members in the shortest lives.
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
