/** Faults of one node: it is killed, paused or cut off while the others keep serving, and then it returns. */

import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { delay } from "../../lib/support.ts";
import type { Cut } from "../../lib/testbed.ts";
import type { Course } from "../harness/scenario.ts";

export interface Fault {
  readonly victim: (cluster: Cluster) => Promise<ClusterNode>;
  /** Resolves with the function that heals the fault. `round` counts from 1. */
  readonly inject: (cluster: Cluster, victim: ClusterNode, round: number) => Promise<() => Promise<void>>;
}

const JITTER_MS = 300;

const leader = (cluster: Cluster): Promise<ClusterNode> => cluster.leader();

async function kill(_: Cluster, victim: ClusterNode): Promise<() => Promise<void>> {
  await victim.kill();
  return () => victim.start();
}

async function pause(_: Cluster, victim: ClusterNode): Promise<() => Promise<void>> {
  victim.pause();
  return async () => victim.resume();
}

function cutOff(cutOf: (round: number) => Cut): Fault["inject"] {
  return async ({ testbed }, victim, round) => {
    await testbed.cut(victim.id, cutOf(round));
    return () => testbed.heal();
  };
}

export const KILL_LEADER: Fault = { victim: leader, inject: kill };
export const KILL_FOLLOWER: Fault = { victim: (cluster) => cluster.follower(), inject: kill };
export const PAUSE_LEADER: Fault = { victim: leader, inject: pause };
/** The follower is paused, and has to catch up when it resumes. */
export const PAUSE_FOLLOWER: Fault = { victim: (cluster) => cluster.follower(), inject: pause };
export const PARTITION: Fault = { victim: leader, inject: cutOff(() => "both") };
/** The leader's outgoing packets are dropped in odd rounds, and its incoming ones in even rounds. */
export const PARTITION_ONE_WAY: Fault = {
  victim: leader,
  inject: cutOff((round) => (round % 2 === 1 ? "speaking" : "hearing")),
};

/** Runs one round with the fault, and resolves with a line for the log. `round` counts from 1. */
export async function faultRound(fault: Fault, course: Course, round: number): Promise<string> {
  const { trial, cluster, conditions } = course;
  const victim = await fault.victim(cluster);
  await delay(conditions.random() * JITTER_MS);
  trial.beginStall(cluster.nodes.filter((node) => node !== victim));
  const heal = await fault.inject(cluster, victim, round);
  await delay(conditions.holdMs);
  await heal();
  await delay(conditions.aftermathMs);
  const stallMs = course.endStall();
  await trial.waitForAcknowledged();
  const next = await cluster.leader();
  return `node ${victim.id}, then node ${next.id} leads, stall ${stallMs.toFixed(0)} ms`;
}
