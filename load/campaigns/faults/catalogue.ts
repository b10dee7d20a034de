/** All scenarios of the fault campaign: their names, their requirements, and how they are run. */

import { LoopbackTestbed, type Testbed } from "../../lib/testbed.ts";
import { inDirectory } from "../harness/campaign.ts";
import { type Conditions, runCourse, type ScenarioReport } from "../harness/scenario.ts";
import { runFlapping, runLossy, runReplacedInPartition } from "./bad-links.ts";
import { ClockTestbed, clocksUnavailable, proveClocks, runClockJumps } from "./clock-jumps.ts";
import {
  runEdgeBehind,
  runEdgeCutOff,
  runEdgeKilled,
  runEdgePaused,
  runMemberCutOff,
  runMemberFault,
} from "./edge-faults.ts";
import {
  FailingDiskTestbed,
  proveFailingDisk,
  proveSmallDisks,
  runFailingDisk,
  runFullDisk,
  SmallDiskTestbed,
  shimUnavailable,
  smallDisksUnavailable,
} from "./failing-disk.ts";
import { disksFor, type Filling, runFilling } from "./filling-disks.ts";
import { runAutoReplaced, runMembers, runWiped } from "./members.ts";
import { NamespaceTestbed, namespacesUnavailable } from "./namespaces.ts";
import { runNewcomer } from "./newcomer.ts";
import { PowerTestbed, powerUnavailable, runPowerLoss, runPowerLossOfOne } from "./power.ts";
import { proveLossy, proveNamespaces, provePowerLoss } from "./proofs.ts";
import { runRevocation } from "./revocation.ts";
import { runRolling } from "./rolling.ts";
import {
  fewFiles,
  LittleMemoryTestbed,
  proveFewFiles,
  proveLittleMemory,
  runFewFiles,
  runLittleMemory,
} from "./scarcity.ts";
import {
  type Fault,
  faultRound,
  KILL_FOLLOWER,
  KILL_LEADER,
  PARTITION,
  PARTITION_ONE_WAY,
  PAUSE_FOLLOWER,
  PAUSE_LEADER,
} from "./single-faults.ts";
import { runSlow } from "./slow.ts";
import { runSnapshot } from "./snapshot.ts";

/** The conditions of a scenario, without the test environment (`Testbed`), which the catalogue chooses for each scenario. */
export interface CampaignConditions extends Omit<Conditions, "testbed"> {
  /** Bytes published while a node is down, in the snapshot scenario. */
  readonly bulkBytes: number;
}

interface Entry {
  /** Returns the reason why the scenario cannot run on this machine, or null if it can. */
  readonly unavailable: () => string | null;
  /** Checks that the fault injection tool works, and resolves with the checks that failed. */
  readonly prove: () => Promise<readonly string[]>;
  readonly run: (conditions: CampaignConditions) => Promise<ScenarioReport>;
}

type Run<Ground> = (conditions: Conditions & CampaignConditions, testbed: Ground) => Promise<ScenarioReport>;

function on<Ground extends Testbed>(
  makeTestbed: (directory: string) => Ground | Promise<Ground>,
  run: Run<Ground>,
  prove: Entry["prove"] = async () => [],
  unavailable: Entry["unavailable"] = () => null,
): Entry {
  return {
    unavailable,
    prove,
    run: (campaign) =>
      inDirectory("faults", async (directory) => {
        const testbed = await makeTestbed(directory);
        return run({ ...campaign, testbed }, testbed).finally(() => testbed.close());
      }),
  };
}

const onLoopback = (run: Run<Testbed>): Entry => on((path) => new LoopbackTestbed(path), run);
const withSecret = (run: Run<Testbed>): Entry => on(LoopbackTestbed.withSecret, run);
const inNamespaces = (run: Run<NamespaceTestbed>, prove = proveNamespaces): Entry =>
  on(NamespaceTestbed.create, run, prove, namespacesUnavailable);
const lossy = (doubles: boolean): Entry =>
  inNamespaces(
    (conditions, testbed) => runLossy(conditions, testbed, doubles),
    () => proveLossy(doubles),
  );

function single(fault: Fault): Run<Testbed> {
  return (conditions) => runCourse(conditions, (course, round) => faultRound(fault, course, round));
}

const withPower = (run: Run<PowerTestbed>): Entry =>
  on((path) => new PowerTestbed(path), run, provePowerLoss, powerUnavailable);

const filling = (given: Filling): Entry =>
  on(
    (path) => disksFor(given, path),
    (conditions, testbed) => runFilling(given, conditions, testbed),
    proveSmallDisks,
    smallDisksUnavailable,
  );

export const CATALOGUE = {
  "kill-leader": onLoopback(single(KILL_LEADER)),
  "kill-follower": onLoopback(single(KILL_FOLLOWER)),
  "pause-leader": onLoopback(single(PAUSE_LEADER)),
  "pause-follower": onLoopback(single(PAUSE_FOLLOWER)),
  partition: inNamespaces(single(PARTITION)),
  "partition-one-way": inNamespaces(single(PARTITION_ONE_WAY)),
  flapping: inNamespaces(runFlapping),
  "packet-loss": lossy(false),
  "packets-doubled": lossy(true),
  "replaced-in-partition": inNamespaces(runReplacedInPartition),
  "power-loss": withPower(runPowerLoss),
  "power-loss-of-one": withPower(runPowerLossOfOne),
  "clock-jumps": on((path) => new ClockTestbed(path), runClockJumps, proveClocks, clocksUnavailable),
  "failing-disk": on(FailingDiskTestbed.create, runFailingDisk, proveFailingDisk, shimUnavailable),
  "full-disk": on((path) => new SmallDiskTestbed(path), runFullDisk, proveSmallDisks, smallDisksUnavailable),
  "fill-alone": filling({ nodes: 1, small: 1, leader: 1 }),
  "fill-follower": filling({ nodes: 3, small: 1, leader: 3 }),
  "fill-leader": filling({ nodes: 3, small: 1, leader: 1 }),
  "fill-retention": filling({ nodes: 3, small: 1, leader: 3, byRetention: true }),
  "fill-majority": filling({ nodes: 3, small: 2, leader: 3 }),
  "fill-all": filling({ nodes: 3, small: 3, leader: 1 }),
  "fill-last-byte": filling({ nodes: 1, small: 1, leader: 1, filler: "running" }),
  "fill-last-byte-down": filling({ nodes: 1, small: 1, leader: 1, filler: "down" }),
  "few-descriptors": on(fewFiles, runFewFiles, proveFewFiles),
  "little-memory": on((path) => new LittleMemoryTestbed(path), runLittleMemory, proveLittleMemory),
  "slow-subscriber": onLoopback(runSlow),
  members: onLoopback(runMembers),
  newcomer: onLoopback(runNewcomer),
  rolling: onLoopback(runRolling),
  wiped: onLoopback(runWiped),
  "auto-replaced": withSecret(runAutoReplaced),
  "edge-killed": withSecret(runEdgeKilled),
  "edge-paused": withSecret(runEdgePaused),
  "edge-behind": withSecret(runEdgeBehind),
  "edge-cut-off": inNamespaces(runEdgeCutOff),
  "edge-member-killed": withSecret((conditions) => runMemberFault(conditions, KILL_LEADER.inject)),
  "edge-member-paused": withSecret((conditions) => runMemberFault(conditions, PAUSE_LEADER.inject)),
  "edge-member-cut-off": inNamespaces(runMemberCutOff),
  "edge-revocation": withSecret(runRevocation),
  // This scenario publishes gigabytes, so it runs only once.
  snapshot: onLoopback((conditions) => runSnapshot({ ...conditions, rounds: 1 }, conditions.bulkBytes)),
};

export type ScenarioName = keyof typeof CATALOGUE;
export const SCENARIO_NAMES = Object.keys(CATALOGUE) as ScenarioName[];
