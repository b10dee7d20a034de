/**
 * The JSON form of the Raft hard state and of snapshot metadata. It is used in rarely written structures
 * (segment headers, snapshot markers and manifests), whose checksums cover it. The parsers return `null` for
 * a value of the wrong shape.
 */
import type { ConfState, HardState, NodeId, Roster, RosterMember, SnapshotMeta } from "../base/types.ts";

/**
 * Returns a deep copy of snapshot metadata for serialization, without any extra properties of the caller's
 * object.
 */
export function plainMeta(meta: SnapshotMeta): SnapshotMeta {
  const { voters, learners, votersOutgoing, learnersNext, autoLeave, roster } = meta.confState;
  return {
    index: meta.index,
    term: meta.term,
    confState: {
      voters: [...voters],
      learners: [...learners],
      votersOutgoing: [...votersOutgoing],
      learnersNext: [...learnersNext],
      autoLeave,
      ...(roster === undefined ? {} : { roster: plainRoster(roster) }),
    },
  };
}

function plainMember({ peer, tag, wantsVote }: RosterMember): RosterMember {
  return { peer, tag, wantsVote };
}

function plainRoster({ clusterId, members, removed }: Roster): Roster {
  const entries = Object.entries(members).map(([id, member]) => [id, plainMember(member)] as const);
  return { clusterId, members: Object.fromEntries(entries), removed: [...removed] };
}

/**
 * Returns the properties of `value`, or an empty object if it is not an object. This lets a parser
 * destructure any input.
 */
export function objectFields(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null ? { ...value } : {};
}

/** Returns whether `value` is a non-negative safe integer, as terms, indexes and lengths must be. */
export function isCount(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}

function isNodeIds(value: unknown): value is NodeId[] {
  return Array.isArray(value) && value.every((id) => typeof id === "string");
}

function isMember(value: unknown): value is RosterMember {
  const { peer, tag, wantsVote } = objectFields(value);
  return typeof peer === "string" && typeof tag === "string" && typeof wantsVote === "boolean";
}

function parseRoster(value: unknown): Roster | null {
  const { clusterId, members, removed } = objectFields(value);
  if (typeof clusterId !== "string" || !isNodeIds(removed)) return null;
  const entries = Object.entries(objectFields(members));
  const known: Record<NodeId, RosterMember> = {};
  for (const [id, member] of entries) {
    if (!isMember(member)) return null;
    known[id] = plainMember(member);
  }
  return { clusterId, members: known, removed };
}

/** Converts parsed JSON to a Raft membership. Returns `null` if it is malformed. */
function parseConfState(value: unknown): ConfState | null {
  const { voters, learners, votersOutgoing, learnersNext, autoLeave, roster } = objectFields(value);
  if (!isNodeIds(voters) || !isNodeIds(learners) || !isNodeIds(votersOutgoing)) return null;
  if (!isNodeIds(learnersNext) || typeof autoLeave !== "boolean") return null;
  const votes = { voters, learners, votersOutgoing, learnersNext, autoLeave };
  if (roster === undefined) return votes;
  const parsed = parseRoster(roster);
  return parsed === null ? null : { ...votes, roster: parsed };
}

/** Converts parsed JSON to snapshot metadata. Returns `null` if it is malformed. */
export function parseMeta(value: unknown): SnapshotMeta | null {
  const { index, term, confState } = objectFields(value);
  const conf = parseConfState(confState);
  if (!isCount(index) || !isCount(term) || conf === null) return null;
  return { index, term, confState: conf };
}

/** Converts parsed JSON to a Raft hard state. Returns `null` if it is malformed. */
export function parseHardState(value: unknown): HardState | null {
  const { term, vote, commit } = objectFields(value);
  if (!isCount(term) || typeof vote !== "string" || !isCount(commit)) return null;
  return { term, vote, commit };
}

/** Parses JSON. Returns `undefined` instead of throwing if the text is invalid. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
