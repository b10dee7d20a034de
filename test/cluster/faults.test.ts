/**
 * Three real nodes, a few faults of one round each: clients on all nodes, and everything checked from outside on every node. Nothing here
 * depends on how long anything took. All faults, members that come and go among them: `npm run test:faults`.
 */
import { describe, expect, it } from "vitest";
import { runAllKilled } from "../../load/faults/power-loss.js";
import type { Conditions, ScenarioReport } from "../../load/harness/scenario.js";
import { KILL_LEADER, PARTITION, PAUSE_LEADER, runFaultsInTurn } from "../../load/faults/single-faults.js";
import { removeDirectory, seededRandom, temporaryDirectory } from "../../load/lib/support.js";
import { ProxyTerrain } from "./proxy-terrain.js";

const SEED = 3;
const TIMEOUT_MS = 240_000;
/** Longer than two election timeouts, so that another leads. */
const HOLD_MS = 2_000;

type Run = (conditions: Conditions) => Promise<ScenarioReport>;

const SINGLE_FAULTS = [KILL_LEADER, PAUSE_LEADER, PARTITION] as const;

const scenarios: readonly (readonly [string, number, Run])[] = [
  [
    "the leader killed, paused, and cut off",
    SINGLE_FAULTS.length,
    (conditions) => runFaultsInTurn(SINGLE_FAULTS, conditions),
  ],
  ["kill -9 of all three at once", 1, runAllKilled],
];

describe("a cluster of three under load keeps what was acknowledged, once, in one order, through", () => {
  it.each(scenarios)(
    "%s",
    async (_, rounds, run) => {
      const directory = temporaryDirectory("cluster-test");
      const terrain = new ProxyTerrain(directory);
      const lines: string[] = [];
      try {
        const report = await run({
          ...{ terrain, rounds, random: seededRandom(SEED), log: (line) => lines.push(line) },
          ...{ holdMs: HOLD_MS, aftermathMs: 0, pauseMs: 50 },
        });
        expect(report.violations, lines.join("\n")).toEqual([]);
        expect(report.rounds).toBe(rounds);
        expect(report.acknowledged).toBeGreaterThan(0);
      } finally {
        await terrain.close();
        removeDirectory(directory);
      }
    },
    TIMEOUT_MS,
  );
});
