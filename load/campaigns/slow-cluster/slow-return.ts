/**
 * The scenarios in which one member is down, while another catches up over a slow link. The leader can commit nothing in that
 * time, but replacing it would only restart the transfer.
 */

import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { fillWithNoise } from "../../lib/fill.ts";
import { waitUntil } from "../../lib/support.ts";
import { checkStored } from "../half-working/stored.ts";
import { type ImpairableTestbed, withCluster } from "../half-working/testbed.ts";
import { timelineIn } from "../half-working/timeline.ts";
import { until } from "../harness/campaign.ts";
import { countInLogs } from "../harness/edges.ts";
import { Observation, type Run, type Scenario } from "./observation.ts";

/**
 * The link's bandwidth and the `--snapshot-log-bytes` for each way of catching up. The small value makes the leader compact its
 * log, and the large one keeps it.
 */
const TRANSFERS = {
  snapshot: { kbitPerSecond: 8_000, logBytes: "1MiB" },
  backlog: { kbitPerSecond: 1_000, logBytes: "1GiB" },
} as const;
type Transfer = keyof typeof TRANSFERS;

const SECONDS = 60;
const BATCH_MIB = 0.25;
/** The follower may take this many times the planned duration, because TCP and the new publishes use the link too. */
const DURATION_FACTOR = 3;
const GRACE_MS = 30_000;
const POLL_MS = 250;
const INSTALLED = "this node replaced its state with a snapshot from a peer";

async function runReturn(
  by: Transfer,
  cluster: Cluster,
  testbed: ImpairableTestbed,
  run: Run,
): Promise<void> {
  const { directory, durationMs, outcome } = run;
  const { kbitPerSecond } = TRANSFERS[by];
  const record = timelineIn(directory);
  const leader = await cluster.leader();
  const [returning, other] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode];
  const mib = (kbitPerSecond * durationMs) / 8 / 2 ** 20;
  const isHeard = async (): Promise<boolean> => {
    const members = (await leader.status())?.members ?? [];
    return members.some(({ id, alive }) => id === String(returning.id) && alive);
  };
  await returning.kill();
  await until("the leader misses the killed follower", async () => !(await isHeard()));
  await fillWithNoise(leader.http, mib, BATCH_MIB);
  await testbed.network.throttle(returning.id, kbitPerSecond);
  const goal = (await leader.status())?.commitIndex ?? Number.POSITIVE_INFINITY;

  // The other follower stays until the leader hears the returning one, because a leader that hears no majority steps down.
  const limitMs = DURATION_FACTOR * durationMs + GRACE_MS;
  // A follower that is not ready in time is killed, and the wait below reports it.
  const started = returning.start(limitMs).catch(() => undefined);
  await until("the leader hears the returning follower", isHeard);
  const observation = await Observation.start([leader], outcome, record);
  const startMs = performance.now();
  await other.kill();
  record(`node ${other.id} is killed, while node ${returning.id} catches up by ${by}`);
  const hasCaughtUp = async (): Promise<boolean> => {
    const [led, followed] = await Promise.all([leader.status(), returning.status()]);
    return (followed?.appliedIndex ?? 0) > goal && (led?.commitIndex ?? 0) > goal;
  };
  const isBack = await waitUntil(hasCaughtUp, limitMs, POLL_MS);
  const tookMs = performance.now() - startMs;
  await Promise.all([observation.stop(), started]);
  outcome.note = `${mib.toFixed(1)} MiB ${isBack ? "in" : "not in"} ${Math.round(tookMs / 1_000)} s`;
  if (outcome.elections !== 0) outcome.report("wrong_answer", "the leader did not stay during the transfer");
  if (!isBack) {
    outcome.report("stuck", `node ${returning.id} did not catch up`);
    return;
  }
  if (countInLogs([returning], INSTALLED) > 0 !== (by === "snapshot") || tookMs < durationMs / 2)
    outcome.report("stuck", `node ${returning.id} did not need a slow ${by}: the fault did not happen`);
  await testbed.heal();
  await other.start();
  await checkStored(outcome, cluster, observation.writers.history);
}

/** Returns the scenario for one way of catching up. The transfer takes about the duration of the run. */
export function slowReturn(by: Transfer): Scenario {
  const flags = ["--snapshot-log-bytes", TRANSFERS[by].logBytes];
  return {
    seconds: SECONDS,
    // One member is down and another is far behind, so the cluster really cannot store writes.
    trueKinds: "all",
    run: (run) => withCluster({ ...run, flags }, (cluster, testbed) => runReturn(by, cluster, testbed, run)),
  };
}
