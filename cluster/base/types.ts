/**
 * The value types of Raft replication: terms, indexes, entries, hard state, membership and snapshot metadata.
 * They are plain immutable data, independent of the Raft engine, the disk and the meaning of payloads.
 */

/**
 * A member's id: a positive integer in decimal ("1", "2", ...). An id is never reused after its member is
 * removed.
 */
export type NodeId = string;

const NODE_ID = /^[1-9][0-9]{0,15}$/;

export function isNodeId(value: unknown): value is NodeId {
  return typeof value === "string" && NODE_ID.test(value);
}

/**
 * The id of a Raft group. The disk and network formats include it, although a cluster currently runs only one
 * group, with id 0.
 */
export type GroupId = number;

/** Raft term: a safe integer, 0 before the first election. */
export type Term = number;

/**
 * The index of an entry in the Raft log, a safe integer. A new cluster starts from a snapshot at index 1, so
 * its first entry has index 2.
 */
export type LogIndex = number;

/** The kinds of Raft log entry: an application command, or a membership change (see change-data.ts). */
export const EntryKind = { Command: 0, ConfChange: 1 } as const;
export type EntryKind = (typeof EntryKind)[keyof typeof EntryKind];

/** One entry of the Raft log. `data` is empty for the entry that a new leader writes. */
export interface RaftEntry {
  readonly term: Term;
  readonly index: LogIndex;
  readonly kind: EntryKind;
  readonly data: Uint8Array;
}

/**
 * The Raft state that must be on disk before any message that depends on it is sent (Raft thesis, section
 * 3.8). `vote` is "" if the node has not voted in this term.
 */
export interface HardState {
  readonly term: Term;
  readonly vote: NodeId;
  readonly commit: LogIndex;
}

/**
 * What the cluster records about each member: its address, the random id of its data directory, and whether
 * it should be a voter.
 */
export interface RosterMember {
  /** The `host:port` that peers dial; "" for a node without a peer port. */
  readonly peer: string;
  /**
   * The random id of the member's data directory, or "" until the member first connects. It is generated when
   * the directory is created. A member that returns with a different tag has therefore lost its data,
   * including its Raft log and vote.
   */
  readonly tag: string;
  /** Whether the member should be a voter. If so, it is promoted from learner once it has caught up. */
  readonly wantsVote: boolean;
}

/**
 * The identities and network addresses of the cluster's members. Raft's own membership lists only node ids,
 * so these details are stored alongside it, in the log and in snapshots.
 */
export interface Roster {
  /** The cluster's id, shared by all members. A node with a different cluster id is rejected. */
  readonly clusterId: string;
  readonly members: Readonly<Record<NodeId, RosterMember>>;
  /** The ids of removed members, which are never reused. */
  readonly removed: readonly NodeId[];
}

/**
 * The Raft membership at some log index. `votersOutgoing` is the old half of a joint consensus configuration,
 * and is empty unless a change is in progress.
 */
export interface ConfState {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly votersOutgoing: readonly NodeId[];
  readonly learnersNext: readonly NodeId[];
  readonly autoLeave: boolean;
  /**
   * The members' identities and addresses. Data written before clustering was supported has no roster, which
   * is treated as an empty one.
   */
  readonly roster?: Roster;
}

/**
 * A snapshot's metadata: the index and term of the last entry it covers, and the membership at that index.
 */
export interface SnapshotMeta {
  readonly index: LogIndex;
  readonly term: Term;
  readonly confState: ConfState;
}

/** The hard state of an empty log. */
export const EMPTY_HARD_STATE: HardState = Object.freeze({ term: 0, vote: "", commit: 0 });
export const EMPTY_CONF_STATE: ConfState = Object.freeze({
  voters: [],
  learners: [],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
});

export const EMPTY_ROSTER: Roster = Object.freeze({ clusterId: "", members: {}, removed: [] });

/** A membership change, stored in an entry of kind `ConfChange`. Only one change is in progress at a time. */
export interface MembershipChange {
  readonly kind: "add-learner" | "promote" | "remove" | "update";
  readonly id: NodeId;
  /**
   * The member's address and other details after this membership change, or `null` if the member is being
   * removed.
   */
  readonly member: RosterMember | null;
}

/**
 * The Raft message types that a node accepts from peers, by etcd's numbers: MsgApp, MsgAppResp, MsgVote,
 * MsgVoteResp, MsgSnap, MsgHeartbeat, MsgHeartbeatResp, MsgTimeoutNow, MsgPreVote and MsgPreVoteResp.
 *
 * etcd's types for forwarding proposals, reads and leadership transfers are excluded, because they would
 * bypass this project's validation of those requests. The remaining types never leave a node.
 */
export const PEER_MESSAGE_KINDS: ReadonlySet<number> = new Set([3, 4, 5, 6, 7, 8, 9, 14, 17, 18]);
export const MSG_APPEND = 3;
export const MSG_APPEND_RESPONSE = 4;
export const MSG_VOTE = 5;
export const MSG_HEARTBEAT = 8;
export const MSG_PRE_VOTE = 17;

/**
 * A Raft protocol message between two peers. `kind` is etcd's MessageType, and one of `PEER_MESSAGE_KINDS`.
 * Do not modify a message: a sender and a receiver in the same process may share it.
 */
export interface PeerMessage {
  readonly kind: number;
  readonly to: NodeId;
  readonly from: NodeId;
  readonly term: Term;
  readonly logTerm: Term;
  readonly index: LogIndex;
  readonly entries: readonly RaftEntry[];
  readonly commit: LogIndex;
  /**
   * The snapshot's metadata if this message offers a snapshot (MsgSnap). The files are transferred
   * separately.
   */
  readonly snapshot: SnapshotMeta | null;
  readonly reject: boolean;
  readonly rejectHint: LogIndex;
  /**
   * The `Context` field of etcd's Raft messages, or "" if unused. In a heartbeat and its response, it
   * identifies the linearizable read for which leadership is being confirmed. In a vote request, it marks an
   * election caused by a leadership transfer.
   */
  readonly context: string;
}

/**
 * The interface for timers, which need not keep the process alive. `every` and `after` return a function that
 * cancels the timer.
 */
export interface Timers {
  every(periodMs: number, task: () => void): () => void;
  after(delayMs: number, task: () => void): () => void;
  /** Returns the time in milliseconds on a clock that never goes backwards. */
  monotonicMs(): number;
}

/** The timers and wall clock that the application provides to the Raft node. */
export interface Ticker extends Timers {
  /** Returns the wall-clock time that is reported to peers, in milliseconds since 1970. It may jump. */
  nowMs(): number;
}

export interface EngineLimits {
  /** The election timeout: the number of ticks without contact from a leader before an election may start. */
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /**
   * The maximum total payload size of the entries in one Raft append message. The next field,
   * `applyBytesMax`, is the corresponding limit for one batch of committed entries to apply.
   */
  readonly messageBytesMax: number;
  readonly applyBytesMax: number;
  /** The maximum payload bytes that may be proposed but not yet committed. Further proposals are dropped. */
  readonly uncommittedBytesMax: number;
  readonly inflightMessagesMax: number;
}

export function isCommand({ kind }: RaftEntry): boolean {
  return kind === EntryKind.Command;
}
