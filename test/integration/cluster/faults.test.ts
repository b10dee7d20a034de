/**
 * Tests three real nodes under a few faults, with clients on every node. The checks use only public interfaces, and
 * none depends on timing. `npm run campaign faults` is the long version, with all faults and membership changes.
 */

import { expect, it } from "vitest";
import { killAll } from "../../../load/campaigns/faults/power.ts";
import {
  faultRound,
  KILL_LEADER,
  PARTITION,
  PAUSE_LEADER,
} from "../../../load/campaigns/faults/single-faults.ts";
import { type Conditions, runCourse } from "../../../load/campaigns/harness/scenario.ts";
import { ProxyNetwork } from "../../../load/lib/proxy-network.ts";
import { removeDirectory, seededRandom, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { sample } from "../../support/effort.ts";

const SEED = 3;
const TIMEOUT_MS = 240_000;
/** How long a fault lasts: over two election timeouts, so that another node becomes the leader. */
const HOLD_MS = 2_000;

const FAULTS = sample([PARTITION], [KILL_LEADER, PAUSE_LEADER, PARTITION]);

it("after losing the leader and then killing all three nodes, each acknowledged message is stored once and in order", {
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
