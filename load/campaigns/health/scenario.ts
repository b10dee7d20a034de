/** Runs one health scenario. It injects a fault, checks that the members, `jangada doctor`, metrics and alerts report it, and repairs it. */

import type { ClusterNode } from "../../lib/cluster-node.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import { watchAlerts } from "../harness/alerts.ts";
import { Campaign, messageOf, until } from "../harness/campaign.ts";
import {
  complaintsAbout,
  type Diagnosis,
  diagnosisAt,
  doctorComplaint,
  type Expected,
  get,
  metricComplaint,
  problemsOf,
  summaryOf,
} from "./diagnosis.ts";
import { runDoctor } from "./doctor.ts";
import { HANDOVERS, type Site } from "./site.ts";

/** Members that reach each other, and what they have to report. */
export interface Group extends Expected {
  readonly at: readonly ClusterNode[];
  /** Whether the problems change faster than `doctor` runs. If so, `doctor` and the metric only have to show one of the `kinds`. */
  readonly isChanging?: boolean;
}

export interface Injected {
  /** The sets of members that reach each other. Together they contain every member that a client can reach. */
  readonly groups: readonly Group[];
  /** A member whose /readyz must fail. */
  readonly unready?: ClusterNode;
  readonly repair: () => unknown;
}

export interface Rules {
  /** Whether the fault is caused by the nodes' flags, so that the cluster is unhealthy from the start. */
  readonly isFromStart?: boolean;
  /** The members must still report the fault after this time. */
  readonly lastsMs?: number;
  /** The alert that has to fire, and to end after the repair. */
  readonly alert?: string;
  /** How many times the leader may step down because of a slow disk, as a list of the allowed counts. By default it must not step down. */
  readonly handovers?: readonly number[];
}

/** The members by their roles before the fault. In a cluster of one, all three are the same node. */
export interface Roles {
  readonly leader: ClusterNode;
  readonly follower: ClusterNode;
  readonly other: ClusterNode;
  readonly all: readonly ClusterNode[];
}

const NAMED_WITHIN_MS = 60_000;
/** How soon a problem must disappear after the repair. The slowest, `leader_changes`, is meant to stay listed for five minutes. */
const CLEARED_WITHIN_MS = 360_000;
const ALERT_WITHIN_MS = 240_000;
/** A diagnosis counts only if it stays for this long, because an operator would miss one that flickers. */
const STEADY_MS = 10_000;
const POLL_MS = 1_000;
/** How long to retry a comparison of the tools, because the metric may be cached and a problem may change between two requests. */
const TOOLS_AGREE_WITHIN_MS = 20_000;

/** A scenario's violations, and its row of the table. */
export class Outcome extends Campaign {
  diagnosis = "-";
  namedMs: number | null = null;
  clearedMs: number | null = null;
  alertMs: number | null = null;
  doctorCodes: number[] = [];
  handovers = 0;
}

interface Watched {
  /** The time until the expected diagnosis appeared. It is null if the diagnosis came too late, or did not stay. */
  readonly afterMs: number | null;
  readonly complaints: readonly string[];
  readonly summary: string;
}

/** Polls the members until all have given the expected diagnosis for `STEADY_MS`, and `lastsMs` has passed. */
async function watch(groups: readonly Group[], withinMs: number, lastsMs = 0): Promise<Watched> {
  const startMs = performance.now();
  let afterMs: number | null = null;
  const lapses: string[] = [];
  for (;;) {
    const views = await Promise.all(
      groups.map(async (group) => {
        const read = async ({ id, http }: ClusterNode) => [id, await diagnosisAt(http)] as const;
        return { group, diagnoses: new Map(await Promise.all(group.at.map(read))) };
      }),
    );
    const nowMs = performance.now() - startMs;
    const complaints = views.flatMap(({ group, diagnoses }) => complaintsAbout(diagnoses, group));
    const summaries = views.flatMap(({ diagnoses }) => [...diagnoses.values()].map(summaryOf));
    const summary = [...new Set(summaries)].join(" / ");
    if (complaints.length > 0 && afterMs !== null)
      lapses.push(`from ${Math.round(afterMs / 1000)} to ${Math.round(nowMs / 1000)} s`);
    afterMs = complaints.length > 0 ? null : (afterMs ?? nowMs);
    if ((afterMs ?? nowMs) > withinMs) {
      const earlier = lapses.length > 0 ? [`it was right only ${lapses.join(", ")}`] : [];
      return { afterMs: null, complaints: [...complaints, ...earlier], summary };
    }
    if (afterMs !== null && nowMs >= Math.max(afterMs + STEADY_MS, lastsMs))
      return { afterMs, complaints, summary };
    await delay(POLL_MS);
  }
}

/** Checks that `doctor` and `jangada_problems` say the same as the member's overview. Returns the exit code. */
async function checkTools(outcome: Outcome, node: ClusterNode, when: string, group?: Group): Promise<number> {
  const lacksKinds = (tool: string, text: string): string | null =>
    group?.kinds.some((kind) => text.includes(kind)) ? null : `${tool} shows none of ${group?.kinds}`;
  const check = async (complaintOf: (diagnosis: Diagnosis) => Promise<string | null>): Promise<void> => {
    let complaint: string | null = null;
    const agrees = async (): Promise<boolean> => {
      complaint = await complaintOf(await diagnosisAt(node.http));
      return complaint === null;
    };
    if (!(await waitUntil(agrees, TOOLS_AGREE_WITHIN_MS, 5 * POLL_MS)))
      outcome.report("wrong_answer", `${when}, at node ${node.id}: ${complaint}`);
  };
  let exitCode = -1;
  await check(async (diagnosis) => {
    const { code, output } = await runDoctor(node);
    exitCode = code;
    return group?.isChanging ? lacksKinds("doctor", output) : doctorComplaint(code, output, diagnosis);
  });
  await check(async (diagnosis) => {
    if ("starting" in diagnosis) return null;
    const { status, body } = await get(node.http, "/metrics");
    if (group?.isChanging)
      return lacksKinds("jangada_problems", String(body.match(/^jangada_problems.* [1-9]/gm)));
    return status === 200 ? metricComplaint(body, problemsOf(diagnosis)) : `/metrics gives ${status} ${body}`;
  });
  return exitCode;
}

/** Returns the expected diagnosis of a healthy cluster. Three members tolerate one failure, and a single node tolerates none. */
function healthy({ cluster: { nodes } }: Site): Group[] {
  return [{ at: nodes, kinds: [], failures: Math.floor((nodes.length - 1) / 2) }];
}

export async function waitUntilHealthy(site: Site): Promise<void> {
  const { afterMs, complaints } = await watch(healthy(site), CLEARED_WITHIN_MS);
  if (afterMs === null)
    throw new Error(`the cluster is not healthy without a fault: ${complaints.join("; ")}`);
}

async function checkHandovers(outcome: Outcome, site: Site, { handovers = [0] }: Rules): Promise<void> {
  outcome.handovers = site.handovers;
  if (!handovers.includes(outcome.handovers))
    outcome.report("wrong_answer", `${outcome.handovers} handovers, not ${handovers.join(" or ")}`);
  if (outcome.handovers === 0) return;
  const counts = await Promise.all(site.cluster.running.map((node) => node.metric(HANDOVERS)));
  if (counts.reduce((sum, count) => sum + count, 0) !== outcome.handovers)
    outcome.report("wrong_answer", `${HANDOVERS} is ${counts}, but the logs have ${outcome.handovers}`);
}

export async function runScenario(
  site: Site,
  inject: (roles: Roles) => Promise<Injected>,
  rules: Rules,
): Promise<Outcome> {
  const outcome = new Outcome(console.log);
  const { cluster } = site;
  const { alert } = rules;
  try {
    const readAlerts = alert === undefined ? null : await watchAlerts(site);
    /** Waits for the alert to start or stop firing, and resolves with whether it did so in time. Without an alert, the result is true. */
    const alertBecomes = async (isFiring: boolean): Promise<boolean> => {
      if (readAlerts === null || alert === undefined) return true;
      const isSo = async () => (await readAlerts())?.includes(alert) === isFiring;
      if (await waitUntil(isSo, ALERT_WITHIN_MS, POLL_MS)) return true;
      outcome.report("late", `${alert} ${isFiring ? "does not fire" : "fires without the fault"}`);
      return false;
    };
    await until("a publish is acknowledged", () => site.acknowledged > 0);
    if (!rules.isFromStart) await waitUntilHealthy(site);
    await alertBecomes(false);

    const leader = await cluster.leader();
    const [follower = leader, other = leader] = cluster.nodes.filter((node) => node !== leader);
    const { groups, unready, repair } = await inject({ leader, follower, other, all: cluster.nodes });
    const injectedAtMs = performance.now();
    const fired = alertBecomes(true).then((hasFired) => {
      if (hasFired && alert !== undefined) outcome.alertMs = performance.now() - injectedAtMs;
    });
    const named = await watch(groups, NAMED_WITHIN_MS, rules.lastsMs);
    outcome.namedMs = named.afterMs;
    outcome.diagnosis = named.summary;
    if (named.afterMs === null) outcome.report("late", `not named in time: ${named.complaints.join("; ")}`);
    else
      for (const [node, group] of new Map(groups.flatMap((it) => it.at.map((node) => [node, it] as const))))
        outcome.doctorCodes.push(await checkTools(outcome, node, "during the fault", group));
    if (unready !== undefined && (await get(unready.http, "/readyz")).status !== 503)
      outcome.report("wrong_answer", `/readyz of node ${unready.id} does not respond with 503`);
    await fired;

    await repair();
    const cleared = await watch(healthy(site), CLEARED_WITHIN_MS);
    outcome.clearedMs = cleared.afterMs;
    if (cleared.afterMs === null) outcome.report("late", `not cleared: ${cleared.complaints.join("; ")}`);
    else for (const node of cluster.nodes) await checkTools(outcome, node, "after the repair");
    await alertBecomes(false);
    const before = site.acknowledged;
    await until("a publish is acknowledged after the repair", () => site.acknowledged > before);
    await checkHandovers(outcome, site, rules);
  } catch (error) {
    outcome.report("stuck", messageOf(error));
  }
  return outcome;
}
