/**
 * The values of replication: terms, indexes, entries, hard state, configuration, snapshot metadata. Plain frozen shapes;
 * nothing here knows the engine, the disk or what the bytes mean.
 */

/** A member's id: the decimal digits of a positive integer ("1", "2", ...). Never reused after a member is removed. */
export type NodeId = string;

const NODE_ID = /^[1-9][0-9]{0,15}$/;

export function isNodeId(value: unknown): value is NodeId {
  return typeof value === "string" && NODE_ID.test(value);
}

/** Number of the Raft group on this node. There is one group today, 0; every format carries the number. */
export type GroupId = number;

/** Raft term: a safe integer, 0 before the first election. */
export type Term = number;

/** Position in the Raft log: a safe integer, the first entry after bootstrap has index 2. */
export type LogIndex = number;

/** An entry holds a command of the application, or a change of membership (change-data.ts). */
export const EntryKind = { Command: 0, ConfChange: 1 } as const;
export type EntryKind = (typeof EntryKind)[keyof typeof EntryKind];

/** One entry of the Raft log. `data` is empty for the entry that a new leader writes. */
export interface Entry {
  readonly term: Term;
  readonly index: LogIndex;
  readonly kind: EntryKind;
  readonly data: Uint8Array;
}

/** The state that must be on disk before a reply that relies on it is sent (Raft thesis, section 3.8). `vote` is "" for none. */
export interface HardState {
  readonly term: Term;
  readonly vote: NodeId;
  readonly commit: LogIndex;
}

/** A member's record in the roster. */
export interface Member {
  /** The `host:port` that peers dial; "" for a node without a peer port. */
  readonly peer: string;
  /** Drawn with the member's data directory: the same id with another tag has lost its disk. "" before the first handshake. */
  readonly tag: string;
  /** A learner that wants a vote gets it when it has caught up. */
  readonly wantsVote: boolean;
}

/** The members' identities and addresses; stored with the membership in log, snapshots and markers. */
export interface Roster {
  /** The same for all members; a node with another cluster id is refused. */
  readonly clusterId: string;
  readonly members: Readonly<Record<NodeId, Member>>;
  /** Ids that were removed: never used again. */
  readonly removed: readonly NodeId[];
}

/** The membership as of some index (joint consensus: the outgoing half is empty outside a change). */
export interface ConfState {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly votersOutgoing: readonly NodeId[];
  readonly learnersNext: readonly NodeId[];
  readonly autoLeave: boolean;
  /** Missing in data from before clustering; counts as empty then. */
  readonly roster?: Roster;
}

/** Where a snapshot stands: the last entry it covers, that entry's term, and the membership as of it. */
export interface SnapshotMeta {
  readonly index: LogIndex;
  readonly term: Term;
  readonly confState: ConfState;
}

/** The hard state and membership of a log that holds nothing yet. */
export const EMPTY_HARD_STATE: HardState = Object.freeze({ term: 0, vote: "", commit: 0 });
export const EMPTY_CONF_STATE: ConfState = Object.freeze({
  voters: [],
  learners: [],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
});

export const EMPTY_ROSTER: Roster = Object.freeze({ clusterId: "", members: {}, removed: [] });

/** One change of membership, held by an entry of kind `ConfChange`. One is under way at a time. */
export interface MembershipChange {
  readonly kind: "add-learner" | "promote" | "remove" | "update";
  readonly id: NodeId;
  /** The member's new record in the roster; `null` for a removal. */
  readonly member: Member | null;
}

/**
 * etcd's numbers of the messages between members: MsgApp, MsgAppResp, MsgVote, MsgVoteResp, MsgSnap, MsgHeartbeat,
 * MsgHeartbeatResp, MsgTimeoutNow, MsgPreVote, MsgPreVoteResp. Other kinds are local, or would let a peer bypass the checks
 * on proposals, reads and transfers.
 */
export const PEER_MESSAGE_KINDS: ReadonlySet<number> = new Set([3, 4, 5, 6, 7, 8, 9, 14, 17, 18]);
export const MSG_APPEND = 3;
export const MSG_APPEND_RESPONSE = 4;
export const MSG_HEARTBEAT = 8;

/**
 * A message of the Raft protocol on its way to a peer, as the core gave it. `kind` is the core's own number (etcd's MessageType), one
 * of `PEER_MESSAGE_KINDS`.
 * Frozen by convention: it may be shared between sender and receiver within one process.
 */
export interface PeerMessage {
  readonly kind: number;
  readonly to: NodeId;
  readonly from: NodeId;
  readonly term: Term;
  readonly logTerm: Term;
  readonly index: LogIndex;
  readonly entries: readonly Entry[];
  readonly commit: LogIndex;
  /** Set in the offer of a snapshot; its bytes travel by themselves. */
  readonly snapshot: SnapshotMeta | null;
  readonly reject: boolean;
  readonly rejectHint: LogIndex;
  /** Context of a linearizable read or of a transfer, "" for none. */
  readonly context: string;
}

/** Timers, which need not keep the process alive. `every` and `after` return a function that cancels the timer. */
export interface Timers {
  every(periodMs: number, task: () => void): () => void;
  after(delayMs: number, task: () => void): () => void;
  /** Never goes back. */
  monotonicMs(): number;
}

/** The embedder's clock. */
export interface Ticker extends Timers {
  /** Wall clock, in milliseconds since 1970, as reported to peers. May jump. */
  nowMs(): number;
}

export interface EngineLimits {
  /** Ticks without a leader before an election, and between heartbeats. */
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /** Payload bytes of one append to a peer, and of the entries applied in one round. */
  readonly messageBytesMax: number;
  readonly applyBytesMax: number;
  /** Payload bytes proposed and not committed, past which proposals are dropped. */
  readonly uncommittedBytesMax: number;
  readonly inflightMessagesMax: number;
}

export function isCommand({ kind }: Entry): boolean {
  return kind === EntryKind.Command;
}
