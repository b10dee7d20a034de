/** Scenarios in which all clients connect to edges, while an edge or the member that feeds it is killed, paused or cut off. */

import type { ClusterNode } from "../../lib/cluster-node.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import { pick } from "../harness/campaign.ts";
import {
  countInLogs,
  FORGIVEN_MS,
  GIVEN_UP_MS,
  memberAs,
  roleIn,
  waitForOtherMember,
  waitUntilReady,
} from "../harness/edges.ts";
import {
  type Conditions,
  type Course,
  type CourseOptions,
  runCourse,
  type ScenarioReport,
} from "../harness/scenario.ts";
import { BULK_PAGE, BULK_TOPIC, publishBulk } from "./bulk.ts";
import type { NamespaceTestbed } from "./namespaces.ts";
import type { Fault } from "./single-faults.ts";

type Heal = () => unknown;

/** Injects a fault, and resolves when it has lasted long enough. The result has a description, and the function that heals the fault. */
type Inject = (
  course: Course,
  edge: ClusterNode,
  round: number,
) => Promise<readonly [told: string, heal: Heal]>;

const EDGES = 3;
const JITTER_MS = 300;
const TIMEOUT_MS = 60_000;

/** These flags keep the log short, so that the members have compacted it once `BULK_BYTES` have been published. */
export const SHORT_LOG_FLAGS = ["--snapshot-log-bytes", "1MiB", "--log-segment-bytes", "17MiB"];
export const BULK_BYTES = 40 * 1024 * 1024;

/** Counts how often the members have sent their whole state to an edge, because the entries that the edge needed were compacted. */
export function statesSentAgain(members: readonly ClusterNode[]): number {
  return countInLogs(members, "gets the whole state again");
}

function runAtEdges(
  conditions: Conditions,
  inject: Inject,
  options: CourseOptions = {},
): Promise<ScenarioReport> {
  const round = async (course: Course, number: number): Promise<string> => {
    const { trial, cluster } = course;
    const edge = pick(cluster.edges, conditions.random);
    await delay(conditions.random() * JITTER_MS);
    trial.beginStall(cluster.edges.filter((other) => other !== edge));
    const [told, heal] = await inject(course, edge, number);
    await heal();
    await waitUntilReady(cluster.edges);
    await delay(conditions.aftermathMs);
    const stallMs = course.endStall();
    await trial.waitForAcknowledged();
    return `edge ${edge.id}: ${told}, stall ${stallMs.toFixed(0)} ms`;
  };
  return runCourse(conditions, round, { ...options, edges: EDGES });
}

/** Returns how long the edge stays silent. In odd rounds this is long enough for the cluster to drop it, and in even rounds it is not. */
const silenceMsIn = (round: number): number => (round % 2 === 1 ? GIVEN_UP_MS : FORGIVEN_MS);

export function runEdgeKilled(conditions: Conditions): Promise<ScenarioReport> {
  return runAtEdges(conditions, async ({ trial }, edge) => {
    const streams = trial.streamsAt(edge);
    await edge.kill();
    await delay(conditions.holdMs);
    const hasMoved = (): boolean => streams.every(({ address }) => address !== undefined);
    if (!(await waitUntil(hasMoved, TIMEOUT_MS))) trial.report("stuck", "a stream did not resume elsewhere");
    return [`killed, ${streams.length} streams resumed at other edges`, () => edge.start()];
  });
}

export function runEdgePaused(conditions: Conditions): Promise<ScenarioReport> {
  return runAtEdges(conditions, async (_, edge, round) => {
    edge.pause();
    await delay(silenceMsIn(round));
    return [`paused for ${silenceMsIn(round)} ms`, () => edge.resume()];
  });
}

/** Pauses an edge until the members have compacted their log. The edge must then reload the whole state without dropping its clients. */
export function runEdgeBehind(conditions: Conditions): Promise<ScenarioReport> {
  const inject: Inject = async ({ cluster, trial }, edge, round) => {
    const before = statesSentAgain(cluster.nodes);
    trial.include(BULK_TOPIC, BULK_PAGE);
    edge.pause();
    await publishBulk(await cluster.leader(), trial.history, BULK_BYTES, `bulk-${round}`);
    await delay(FORGIVEN_MS);
    const heal = async (): Promise<void> => {
      edge.resume();
      if (await waitUntil(() => statesSentAgain(cluster.nodes) > before, TIMEOUT_MS, 200)) return;
      throw new Error(`edge ${edge.id} did not get the state again, so the round proves nothing`);
    };
    return ["paused until the log was compacted", heal];
  };
  return runAtEdges(conditions, inject, { flags: SHORT_LOG_FLAGS });
}

export function runEdgeCutOff(conditions: Conditions): Promise<ScenarioReport> {
  const cuts = ["both", "hearing", "speaking"] as const;
  return runAtEdges(conditions, async ({ cluster: { testbed } }, edge, round) => {
    const cut = cuts[(round - 1) % cuts.length] ?? "both";
    await testbed.cut(edge.id, cut);
    await delay(silenceMsIn(round));
    return [`cut off (${cut}) for ${silenceMsIn(round)} ms`, () => testbed.heal()];
  });
}

/** Injects a fault into the edge's member, which is the leader in odd rounds. The edge must switch members and keep its streams open. */
export function runMemberFault(conditions: Conditions, harm: Fault["inject"]): Promise<ScenarioReport> {
  return runAtEdges(conditions, async (course, edge, round) => {
    const { cluster, trial } = course;
    const member = await memberAs(roleIn(round), cluster, edge);
    const before = trial.streamsOpened;
    const heal = await harm(cluster, member, round);
    await Promise.all([waitForOtherMember(edge, member), delay(conditions.holdMs)]);
    const broken = trial.streamsOpened - before;
    if (broken > 0) trial.report("disconnected", `${broken} streams broke, although no edge was harmed`);
    return [`went from the ${roleIn(round)} ${member.id} to node ${edge.memberId}`, heal];
  });
}

/** Cuts the edge's member off from the other members. The edge still reaches that member, and must notice that it is isolated. */
export function runMemberCutOff(conditions: Conditions, testbed: NamespaceTestbed): Promise<ScenarioReport> {
  return runMemberFault(conditions, async (cluster, member) => {
    for (const other of cluster.nodes) if (other !== member) await testbed.separate(member.id, other.id);
    return () => testbed.heal();
  });
}
