/**
 * Decodes and validates the log entries that change the cluster's membership. Their payload is the Raft
 * library's `ConfChangeV2` as JSON, whose `context` field holds this project's `MembershipChange`, also as
 * JSON.
 *
 * Entries from peers must be validated before the library sees them, because a malformed one would stop the
 * node.
 */

import { isNodeId, type MembershipChange, type RaftEntry } from "../base/types.ts";
import { objectFields, parseJson } from "./snapshot-meta.ts";

const DECODER = new TextDecoder();

/** The number of membership change types in the Raft engine: add voter, remove, update and add learner. */
const ENGINE_KINDS = 4;
const KINDS: ReadonlySet<unknown> = new Set<MembershipChange["kind"]>([
  "add-learner",
  "promote",
  "remove",
  "update",
]);

/**
 * Decodes the membership change in a `ConfChange` log entry. Returns `null` for the empty entry that the Raft
 * library appends by itself to end a joint consensus.
 */
export function changeOf(entry: RaftEntry): MembershipChange | null {
  const { context } = JSON.parse(DECODER.decode(entry.data));
  return typeof context === "string" ? JSON.parse(context) : null;
}

/**
 * Returns whether `data` is a well-formed payload for a log entry that changes the membership: JSON with
 * valid change types, node ids and member details.
 */
export function isChangeData(data: Uint8Array): boolean {
  const { changes, context } = objectFields(parseJson(DECODER.decode(data)));
  if (!Array.isArray(changes) || !changes.every(isEngineChange)) return false;
  return context === undefined || context === null || isOurs(context);
}

function isEngineChange(value: unknown): boolean {
  const { type, nodeId } = objectFields(value);
  return Number.isInteger(type) && Number(type) >= 0 && Number(type) < ENGINE_KINDS && isNodeId(nodeId);
}

function isOurs(context: unknown): boolean {
  if (typeof context !== "string") return false;
  const { kind, id, member } = objectFields(parseJson(context));
  if (!KINDS.has(kind) || !isNodeId(id)) return false;
  if (member === null) return true;
  const { peer, tag, wantsVote } = objectFields(member);
  return typeof peer === "string" && typeof tag === "string" && typeof wantsVote === "boolean";
}
