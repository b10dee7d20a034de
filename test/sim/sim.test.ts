/**
 * Runs a fixed range of seeds with one voter. Every invariant must hold, and the same seed must give the same run. For
 * longer runs, use `npm run sim -- --seeds 10000`.
 */

import { describe, expect, test } from "vitest";
import { CRASH_POINTS } from "../../cluster/ready-loop.ts";
import { sample } from "../support/effort.ts";
import { runAll, SLICE_TIMEOUT_MS, total, totalFaults, violations } from "./runner/slice.ts";
import { run } from "./simulation.ts";

const SEEDS = sample(45, 100);
/** The session events that the runs must cover. Each event must occur at least WAYS_MIN times. */
const WAYS = [
  "sessions expired",
  "clean starts",
  "delayed wills",
  "delayed wills called off",
  "messages of shares",
  "given on to another member",
  "unsubscribes",
  "retained on subscribing",
  "connects of 3.1.1",
] as const;
const WAYS_MIN = sample(2, 10);

describe("seeded simulation runs", () => {
  test(
    "that start with one voter never lose, duplicate or reorder an acknowledged message, whenever nodes crash",
    async () => {
      const results = await runAll(1, SEEDS);
      expect(violations(results)).toEqual([]);
      expect(total(results, "crashes")).toBeGreaterThan(SEEDS);
      expect(total(results, "snapshots")).toBeGreaterThan(SEEDS);
      expect(total(results, "restores")).toBeGreaterThan(SEEDS / 6);
      expect(totalFaults(results, "member added")).toBeGreaterThan(SEEDS / 10);
      expect(WAYS.filter((way) => total(results, way) < WAYS_MIN)).toEqual([]);
    },
    SLICE_TIMEOUT_MS,
  );

  test(
    "with one voter crash at every named crash point",
    async () => {
      const crashed = new Set<string | undefined>();
      const print = (line: string): void => {
        crashed.add(/ crash at "(.*)"$/.exec(line)?.[1]);
      };
      for (let seed = 1; seed <= 12 && CRASH_POINTS.some((point) => !crashed.has(point)); seed += 1)
        await run({ length: "short", seed, nodes: 1, print });
      expect([...crashed]).toEqual(expect.arrayContaining([...CRASH_POINTS]));
    },
    SLICE_TIMEOUT_MS,
  );

  test.each([1, 3] as const)(
    "with %i voters are identical for the same seed, and differ for another seed",
    async (nodes) => {
      const [first, again, other] = [
        await run({ length: "short", seed: 7, nodes }),
        await run({ length: "short", seed: 7, nodes }),
        await run({ length: "short", seed: 8, nodes }),
      ];
      expect(again).toEqual(first);
      expect(other.digest).not.toBe(first.digest);
    },
  );
});
