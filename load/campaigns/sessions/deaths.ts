/** The faults of the will scenarios. Each kills or pauses the process that clients are connected to: a node, an edge or a worker. */

import type { Cluster, ClusterOptions } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import {
  killWorkers,
  memberAs,
  WORKER_FLAGS,
  waitForWorkers,
  waitUntilReady,
  workersOf,
} from "../harness/edges.ts";

export interface Death {
  readonly told: string;
  readonly atMs: number;
  /** The deadline for the wills. */
  readonly withinMs: number;
  /** Whether the process is only paused, so that its event streams are still open when it resumes. */
  readonly keepsStreams: boolean;
  readonly undo: () => Promise<unknown>;
}

export interface Mortal {
  readonly cluster: Omit<ClusterOptions, "testbed">;
  /** Called before the clients of each round connect. */
  readonly prepare?: (cluster: Cluster) => Promise<void>;
  /** Injects the fault that ends the process. `round` counts from 1. */
  readonly die: (cluster: Cluster, victim: ClusterNode, round: number) => Promise<Death>;
}

/** The guaranteed time from a node's death to its clients' wills. */
const NODE_WITHIN_MS = 5_000;
/** The time until the wills of an edge's clients are published. It is longer, because the edge may just be switching to another member. */
const EDGE_WITHIN_MS = 10_000;
/** The extra time to detect a silent edge whose connection stays open, or to elect a new leader, which restarts the wait. */
const UNNOTICED_MS = 5_000;

async function kill(told: string, withinMs: number, ...victims: readonly ClusterNode[]): Promise<Death> {
  const atMs = performance.now();
  await Promise.all(victims.map((victim) => victim.kill()));
  const undo = (): Promise<unknown> => Promise.all(victims.map((victim) => victim.start()));
  return { told, atMs, withinMs, keepsStreams: false, undo };
}

function pause(edge: ClusterNode): Death {
  edge.pause();
  const undo = (): Promise<void> => {
    edge.resume();
    return waitUntilReady([edge]);
  };
  const withinMs = EDGE_WITHIN_MS + UNNOTICED_MS;
  return { told: `edge ${edge.id} was paused`, atMs: performance.now(), withinMs, keepsStreams: true, undo };
}

export const NODES: Mortal = {
  cluster: { size: 3 },
  die: (_, node) => kill(`node ${node.id} died`, NODE_WITHIN_MS, node),
};

/** In successive rounds the edge is killed, paused until the cluster drops it, or killed together with the leader that feeds it. */
export const EDGES: Mortal = {
  cluster: { size: 3, edges: 2 },
  async die(cluster, edge, round) {
    if (round % 3 === 1) return kill(`edge ${edge.id} died`, EDGE_WITHIN_MS, edge);
    if (round % 3 === 2) return pause(edge);
    const leader = await memberAs("leader", cluster, edge);
    return kill(`edge ${edge.id} died with the leader`, EDGE_WITHIN_MS + UNNOTICED_MS, edge, leader);
  },
};

/** In odd rounds, all workers of a node are killed. In even rounds, the node's own process is killed, and its workers must exit too. */
export const WORKERS_OF_NODES: Mortal = {
  cluster: { size: 3, flags: WORKER_FLAGS },
  prepare: waitForWorkers,
  async die(_, node, round) {
    if (round % 2 === 0) return kill(`node ${node.id} died above its workers`, NODE_WITHIN_MS, node);
    const pids = await workersOf(node);
    const atMs = performance.now();
    const undo = killWorkers(node, pids);
    return {
      told: `the workers of node ${node.id} died`,
      atMs,
      withinMs: NODE_WITHIN_MS,
      keepsStreams: false,
      undo,
    };
  },
};
