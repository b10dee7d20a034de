/** A fixed range of simulated lives of three and five voters, in which every rule must hold. Longer runs: `npm run sim`. */
import { expect, test } from "vitest";
import { sample } from "../support/effort.js";
import { runAll, SLICE_TIMEOUT_MS, total, totalFaults, violations } from "./slice.js";

test(
  "three and five voters, which come and go: one history, one leader a term, no stale read, one state in the end",
  async () => {
    const results = [...(await runAll(3, sample(12, 40))), ...(await runAll(5, sample(4, 15)))];
    const seeds = results.length;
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
