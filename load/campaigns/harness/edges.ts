/** Helpers for scenarios with edges and workers: they find the member that feeds an edge, and a node's worker processes. */

import { readFileSync } from "node:fs";
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { runCommand } from "../../lib/commands.ts";
import { JSON_BODY } from "../../lib/consumer-api.ts";
import { askOnce } from "../../lib/http-client.ts";
import { isReady, waitUntil } from "../../lib/support.ts";
import { until } from "./campaign.ts";

export type Role = "leader" | "follower";

/** The cluster has dropped an edge that is silent for this long. The edge's member waits 5 s, and the leader then waits up to 6.5 s. */
export const GIVEN_UP_MS = 13_000;
/** An edge keeps its clients if it is silent for at most this long. */
export const FORGIVEN_MS = 3_000;
const WORKERS = 2;
export const WORKER_FLAGS = ["--workers", String(WORKERS)];

const TIMEOUT_MS = 60_000;
const POLL_MS = 100;

/** Returns the role of the member to target in a round. Rounds count from 1. */
export const roleIn = (round: number): Role => (round % 2 === 1 ? "leader" : "follower");

export async function waitUntilReady(nodes: readonly ClusterNode[]): Promise<void> {
  for (const { id, http } of nodes)
    await until(`node ${id} is ready`, () => isReady(`http://${http.host}:${http.port}`), TIMEOUT_MS);
}

/** Returns the member that feeds the edge, after moving the leadership so that this member has the given role. */
export async function memberAs(role: Role, cluster: Cluster, edge: ClusterNode): Promise<ClusterNode> {
  const hasRole = async (): Promise<boolean> => {
    await waitUntilReady([edge]);
    const leader = await cluster.leader();
    if ((leader.id === edge.memberId) === (role === "leader")) return true;
    const next = role === "leader" ? { id: String(edge.memberId) } : {};
    await askOnce(leader.http, "POST", "/cluster/leader", JSON.stringify(next), JSON_BODY);
    return false;
  };
  if (await waitUntil(hasRole, TIMEOUT_MS, POLL_MS)) return cluster.node(edge.memberId);
  throw new Error(`node ${edge.memberId}, which feeds edge ${edge.id}, did not become a ${role}`);
}

/** Waits until the edge has switched from `former` to another member. Rejects after a timeout. */
export async function waitForOtherMember(edge: ClusterNode, former: ClusterNode): Promise<void> {
  if (await waitUntil(() => edge.memberId !== former.id, TIMEOUT_MS)) return;
  throw new Error(`edge ${edge.id} did not leave node ${former.id} for ${TIMEOUT_MS} ms`);
}

/** Counts the occurrences of `text` in the logs of these nodes. */
export function countInLogs(nodes: readonly ClusterNode[], text: string): number {
  const logs = nodes.map(({ place }) => readFileSync(place.logFile, "utf8"));
  return logs.join("").split(text).length - 1;
}

/** Waits until all workers have started. Until then, a node serves clients in its own process. */
export async function waitForWorkers(cluster: Cluster): Promise<void> {
  for (const { id, http } of cluster.nodes) {
    const hasAll = async (): Promise<boolean> => {
      const { body } = await askOnce(http, "GET", "/cluster?consistency=local");
      const { members = [] } = JSON.parse(body) as { members?: { id: string; workers?: number }[] };
      return members.find((member) => member.id === String(id))?.workers === WORKERS;
    };
    if (!(await waitUntil(hasAll, TIMEOUT_MS, POLL_MS))) throw new Error(`node ${id} lacks workers`);
  }
}

/** The process ids of a node's workers. */
export async function workersOf(node: ClusterNode): Promise<number[]> {
  const pids = (await runCommand("pgrep", "-P", String(node.child.pid))).trim().split("\n").map(Number);
  if (pids.length !== WORKERS) throw new Error(`node ${node.id} has ${pids.length} of ${WORKERS} workers`);
  return pids;
}

/**
 * Kills workers, and returns a function that waits until their replacements serve. A round must wait for that.
 * Otherwise the node would serve new clients in its own process, and the next kill of its workers would not affect
 * them.
 */
export function killWorkers(node: ClusterNode, pids: readonly number[]): () => Promise<void> {
  const started = (): number => countInLogs([node], "a worker has started");
  const due = started() + pids.length;
  for (const pid of pids) process.kill(pid, "SIGKILL");
  return () => until(`node ${node.id} has replaced its workers`, () => started() >= due, TIMEOUT_MS);
}
