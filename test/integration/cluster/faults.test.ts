/**
 * Three real nodes, a few faults of one round each: clients on all nodes, and everything checked from outside on every node. Nothing here
 * depends on how long anything took. All faults, members that come and go among them: `npm run campaign faults`.
 */

import { expect, it } from "vitest";
import { killAll } from "../../../load/campaigns/faults/power.js";
import {
  faultRound,
  KILL_LEADER,
  PARTITION,
  PAUSE_LEADER,
} from "../../../load/campaigns/faults/single-faults.js";
import { type Conditions, runCourse } from "../../../load/campaigns/harness/scenario.js";
import { ProxyNetwork } from "../../../load/lib/proxy-network.js";
import { removeDirectory, seededRandom, temporaryDirectory } from "../../../load/lib/support.js";
import { LoopbackTestbed } from "../../../load/lib/testbed.js";
import { sample } from "../../support/effort.js";

const SEED = 3;
const TIMEOUT_MS = 240_000;
/** Longer than two election timeouts, so that another leads. */
const HOLD_MS = 2_000;

const FAULTS = sample([PARTITION], [KILL_LEADER, PAUSE_LEADER, PARTITION]);

it("three nodes keep each acknowledged message, once and in order: the leader lost, then all killed", {
  timeout: TIMEOUT_MS,
}, async () => {
  const directory = temporaryDirectory("cluster-test");
  const network = new ProxyNetwork(new LoopbackTestbed(directory), "hello");
  const lines: string[] = [];
  const conditions: Conditions = {
    ...{
      testbed: network,
      rounds: FAULTS.length + 1,
      random: seededRandom(SEED),
      log: (line) => lines.push(line),
    },
    ...{ holdMs: HOLD_MS, aftermathMs: 0, pauseMs: 50 },
  };
  const report = await runCourse(conditions, (course, round) => {
    const fault = FAULTS[round - 1];
    return fault === undefined ? killAll(course) : faultRound(fault, course, round);
  }).finally(() => network.close());
  expect(report.violations, lines.join("\n")).toEqual([]);
  expect(report.rounds).toBe(conditions.rounds);
  expect(report.acknowledged).toBeGreaterThan(0);
  removeDirectory(directory);
});
