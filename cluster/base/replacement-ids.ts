/**
 * The ids of members that have replaced themselves. Node 2 returns as node 1002, then as node 2002, and so
 * on. The id thus links a member to its unchanged `--node-id`, and the membership needs no extra field.
 */
import type { NodeId, Roster } from "./types.ts";

const STEP = 1_000;

/** Returns whether `id` is one of the ids that node `earlier` gets by replacing itself. */
export function isReplacementId(id: NodeId, earlier: NodeId): boolean {
  const distance = Number(id) - Number(earlier);
  return distance > 0 && distance % STEP === 0;
}

export function isSameOrReplacementId(id: NodeId, earlier: NodeId): boolean {
  return id === earlier || isReplacementId(id, earlier);
}

/** Returns the first replacement id of node `id` that the cluster has never used. */
export function nextReplacementId(id: NodeId, { members, removed }: Roster): NodeId {
  let next = id;
  do next = String(Number(next) + STEP);
  while (next in members || removed.includes(next));
  return next;
}
