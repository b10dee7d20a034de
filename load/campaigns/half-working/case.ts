/** Runs one case: it injects a fault at one member under load, judges the writes and the diagnosis, repairs it, and checks the stores. */

import { loadavg } from "node:os";
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { delay } from "../../lib/support.ts";
import { Campaign, type Log, messageOf, until } from "../harness/campaign.ts";
import type { Role } from "../harness/edges.ts";
import { tryPublish } from "../harness/publishers.ts";
import { DiagnosisWatch } from "./diagnosis-watch.ts";
import type { Fault } from "./faults.ts";
import { Leadership } from "./leadership.ts";
import { lateSeconds, type Progress, progressOf } from "./progress.ts";
import { checkStored } from "./stored.ts";
import { type ImpairableTestbed, withCluster } from "./testbed.ts";
import { timelineIn } from "./timeline.ts";
import { Writers } from "./writers.ts";

export interface Plan {
  readonly fault: Fault;
  readonly role: Role;
  readonly program: string;
  /** How long the acknowledgements have to stay timely, once they are. */
  readonly steadyMs: number;
  readonly log: Log;
}

const PUBLISHES_PER_SECOND = 40;
const RESUMED_WITHIN_MS = 15_000;
const NAMED_WITHIN_MS = 60_000;
/** How long the load runs without a late publish before the fault. A node reports no broken link in its first five seconds. */
const WARM_UP_MS = 5_000;
const POLL_MS = 500;

/** A case's violations, and its measurements. */
export class Outcome extends Campaign {
  victim: number | null = null;
  progress: Progress | null = null;
  elections = 0;
  /** Whether the faulty member was the leader when the case ended. */
  victimLeads = false;
  namedMs: number | null = null;
  diagnosis: readonly string[] = [];
  acknowledged = 0;
  lost: number | null = null;
  /** How long the fault lasted. */
  lastedMs = 0;
  /** The machine's load average at the end of the fault. A high one shows that other programs may have distorted the times. */
  machineLoad = 0;
}

interface Stage {
  readonly plan: Plan;
  readonly outcome: Outcome;
  readonly victim: ClusterNode;
  readonly healthy: readonly ClusterNode[];
  readonly writers: Writers;
  readonly leadership: Leadership;
  readonly record: Log;
}

export const seconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`;

/** Watches the cluster from the moment of the fault, until the checks of the writes and of the diagnosis are both decided. */
async function observe(
  { plan, outcome, victim, healthy, writers, leadership, record }: Stage,
  startMs: number,
): Promise<void> {
  const watch = new DiagnosisWatch({ victim, healthy, causesLoad: plan.fault.causesLoad === true, record });
  let isLate = false;
  for (let isDecided = false; !isDecided;) {
    await delay(POLL_MS);
    await leadership.poll();
    const nowMs = performance.now();
    outcome.lastedMs = nowMs - startMs;
    outcome.progress = progressOf(writers.writes, startMs, nowMs);
    const timelyAfterMs = outcome.progress.timelyAfterMs ?? outcome.lastedMs;
    isLate = timelyAfterMs > RESUMED_WITHIN_MS;
    const isSteady = outcome.lastedMs >= timelyAfterMs + plan.steadyMs;
    isDecided = (isLate || isSteady) && (watch.namedAtMs !== null || outcome.lastedMs > NAMED_WITHIN_MS);
  }
  watch.stop();
  for (const line of lateSeconds(writers.writes, startMs, performance.now())) record(line);
  outcome.machineLoad = loadavg()[0] ?? 0;
  outcome.elections = leadership.elections;
  outcome.victimLeads = leadership.leaderId === String(victim.id);
  outcome.namedMs = watch.namedAtMs === null ? null : watch.namedAtMs - startMs;
  outcome.diagnosis = [...watch.labels];
  if (isLate)
    outcome.report(
      "late",
      `writes were late or failed more than ${seconds(RESUMED_WITHIN_MS)} after the fault`,
    );
  if (outcome.namedMs === null || outcome.namedMs > NAMED_WITHIN_MS)
    outcome.report("late", `doctor did not name node ${victim.id} at both healthy members within a minute`);
  for (const [mistake, atMs] of watch.mistakes)
    outcome.report("wrong_answer", `after ${seconds(atMs - startMs)}, ${mistake}`);
}

async function checkServes({ outcome, victim }: Stage): Promise<void> {
  const { status, body } = await tryPublish(victim, {
    topic: "probe",
    key: "probe",
    body: "1",
    type: "text/plain",
  });
  if (status !== 201) outcome.report("stuck", `node ${victim.id} does not serve: ${status} ${body}`);
}

async function runFault(stage: Stage, testbed: ImpairableTestbed): Promise<void> {
  const { plan, victim, writers, leadership, record } = stage;
  const loadStartMs = performance.now();
  await until("writes are timely without a fault", () => {
    const nowMs = performance.now();
    const { timelyAfterMs } = progressOf(writers.writes, loadStartMs, nowMs);
    return timelyAfterMs !== null && nowMs >= loadStartMs + timelyAfterMs + WARM_UP_MS;
  });
  await leadership.poll();
  if ((leadership.leaderId === String(victim.id)) !== (plan.role === "leader"))
    throw new Error("the leader changed before the fault");
  // The time starts before the injection, because a fault can take effect before its last command returns.
  const startMs = performance.now();
  record(`the fault begins at node ${victim.id}, a ${plan.role}`);
  const repair = await plan.fault.inject(victim, testbed);
  try {
    await observe(stage, startMs);
    if (plan.fault.mustServe) await checkServes(stage);
  } finally {
    record("the fault ends");
    await repair();
  }
  // A member may exit because of its fault, for example when its disk is full.
  if (!victim.running) await victim.start();
}

export async function runCase(plan: Plan, directory: string): Promise<Outcome> {
  const outcome = new Outcome(plan.log);
  const record = timelineIn(directory);
  const run = async (cluster: Cluster, testbed: ImpairableTestbed): Promise<void> => {
    const victim = await cluster[plan.role]();
    const healthy = cluster.nodes.filter((node) => node !== victim);
    const writers = new Writers(healthy, PUBLISHES_PER_SECOND);
    const leadership = new Leadership(healthy, record);
    outcome.victim = victim.id;
    await runFault({ plan, outcome, victim, healthy, writers, leadership, record }, testbed).finally(() =>
      writers.stop(),
    );
    outcome.acknowledged = writers.history.acknowledgedCount;
    outcome.lost = await checkStored(outcome, cluster, writers.history);
  };
  const setup = { directory, program: plan.program, hasSmallDisks: plan.fault.hasSmallDisks };
  await withCluster(setup, run).catch((error: unknown) => outcome.report("stuck", messageOf(error)));
  return outcome;
}
