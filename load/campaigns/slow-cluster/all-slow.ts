/** The scenarios in which all three members are equally slow, so that another leader would not help. */

import type { ClusterNode } from "../../lib/cluster-node.ts";
import { delay } from "../../lib/support.ts";
import { checkStored } from "../half-working/stored.ts";
import { type ImpairableTestbed, withCluster } from "../half-working/testbed.ts";
import { timelineIn } from "../half-working/timeline.ts";
import { flood } from "./flood.ts";
import { Observation, type Run, type Scenario } from "./observation.ts";

const SECONDS = 600;
/** The fraction of a core for each flooded member. With it, one process can overload two clusters, and both get the same share. */
const FLOODED_SHARE = 0.15;
const STARVED_SHARE = 0.02;
/** The limit that keeps a long flood from filling the disk. */
const FLOOD_FLAGS = ["--retention-bytes", "512MiB"];

/** Slows the members down for the duration of the run, and then restores them. */
type Impair = (nodes: readonly ClusterNode[], testbed: ImpairableTestbed, run: Run) => Promise<void>;

/** Observes a cluster while it is impaired. A flood makes retention remove messages, so its stores are not checked. */
function observed(impair: Impair, { isFlood = false } = {}): Scenario {
  const run = (given: Run): Promise<void> => {
    const { directory, program, outcome } = given;
    return withCluster(
      { directory, program, flags: isFlood ? FLOOD_FLAGS : [] },
      async (cluster, testbed) => {
        await cluster.leader();
        const observation = await Observation.start(cluster.nodes, outcome, timelineIn(directory));
        await impair(cluster.nodes, testbed, given).finally(() => observation.stop());
        if (!isFlood) await checkStored(outcome, cluster, observation.writers.history);
      },
    );
  };
  return { run, seconds: SECONDS, trueKinds: isFlood ? ["removed_early"] : [] };
}

export const OVERLOAD: Scenario = observed(
  async (nodes, { cpus }, { durationMs, outcome }) => {
    for (const { child } of nodes) cpus.limit(child.pid, FLOODED_SHARE);
    outcome.note = await flood(nodes, durationMs);
    cpus.release();
  },
  { isFlood: true },
);

export const STARVED_CPUS: Scenario = observed(async (nodes, { cpus }, { durationMs }) => {
  for (const { child } of nodes) cpus.limit(child.pid, STARVED_SHARE);
  await delay(durationMs);
  cpus.release();
});

/** Returns a scenario in which every sync of every member takes this much longer. */
export function slowDisks(syncMs: number): Scenario {
  return observed(async (nodes, { disks }, { durationMs }) => {
    for (const { id } of nodes) disks.inject(id, syncMs);
    await delay(durationMs);
    for (const { id } of nodes) disks.repair(id);
  });
}
