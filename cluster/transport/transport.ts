/**
 * The interface for sending frames between peers. Delivery is best effort, and ordered within each lane
 * (traffic class); Raft and RPC callers tolerate loss. Frames are plain values, which an in-process transport
 * passes on unchanged and a network transport encodes (frame-codec.ts). tcp-transport.ts implements the
 * interface over TCP and test/support in memory, and the same contract tests run on both.
 */
import type { GroupId, NodeId, PeerMessage } from "../base/types.ts";

export interface RaftFrame {
  readonly kind: "raft";
  readonly group: GroupId;
  readonly message: PeerMessage;
}

/** A batch of commands that a follower forwards to the leader. */
export interface ProposalFrame {
  readonly kind: "proposal";
  readonly group: GroupId;
  readonly payload: Uint8Array;
}

/** An RPC request to a peer. The caller detects a lost request by its timeout (calls.ts). */
export interface RequestFrame {
  readonly kind: "request";
  readonly group: GroupId;
  /** The id that matches a response to this request. It is unique within the calling process. */
  readonly call: number;
  readonly method: string;
  /** The request's JSON parameters. They must be small, and never contain message payloads. */
  readonly params: CallParams;
  /** Whether the request and its response use the separate connection for bulk transfers. */
  readonly isBulk: boolean;
}

/** A peer's response to an RPC request. */
export interface ResponseFrame {
  readonly kind: "response";
  readonly group: GroupId;
  readonly call: number;
  readonly isBulk: boolean;
  /** The error code and human-readable message if the call failed, or `null` if it succeeded. */
  readonly error: { readonly code: string; readonly text: string } | null;
  readonly params: CallParams;
  readonly bytes: Uint8Array;
}

/** The parameters or the result of an RPC, as a small JSON object. */
export type CallParams = Readonly<Record<string, unknown>>;

export type PeerFrame = RaftFrame | ProposalFrame | RequestFrame | ResponseFrame;

/** The state of the link to a peer. */
export interface PeerView {
  readonly id: NodeId;
  /** Each `host:port` at which the peer is dialled. */
  readonly addresses: readonly string[];
  /**
   * Whether data arrived from the peer within the last election timeout, or the last second if that is
   * longer.
   */
  readonly isAlive: boolean;
  /**
   * Whether the peer is running, but is refused because of its release. It then does not count as alive. A
   * transport without connections omits it.
   */
  readonly isTooOld?: boolean;
  /** The state of the connections to the peer. A transport without connections omits it. */
  readonly link?: {
    /** Whether each side has dialed the other. If a firewall blocks one direction, the peer is still alive. */
    readonly isUp: boolean;
    /** The same for the control lane alone, which may be the only one that survives if large packets are dropped. */
    readonly isControlUp: boolean;
    /** How often a connection was lost within the last minute, on the lane that lost it most often. */
    readonly recentLosses: number;
    /** The time since the link was last up, not counting this node's stalls. It is infinite if it never was. */
    readonly downMs: number;
  };
}

/** Returns whether frames can pass between this node and a peer in both directions. */
export function isConnected({ isAlive, link }: PeerView): boolean {
  return isAlive && link?.isUp !== false;
}

/** Two processes that have run as one member at the same time. */
export interface Duplicate {
  readonly id: NodeId;
  /** The `host:port` of the process that stays the member. */
  readonly address: string;
  /** The `host:port` of the process that was refused. */
  readonly newcomer: string;
}

export interface Transport {
  /**
   * Queues a frame for a peer. Never blocks or throws. If the peer is unknown, a connection to it cannot be
   * established or the queue is full, the frame is dropped and the `onUnreachable` listener is notified.
   */
  send(to: NodeId, frame: PeerFrame): void;
  /**
   * Sets the handler for received frames; `from` is the authenticated sender. Call this once, before `start`.
   */
  onFrame(receiver: (from: NodeId, frame: PeerFrame) => void): void;
  /**
   * Sets the listener for unreachable peers. Call this once, before `start`. `hasHungUp` is true if the peer
   * closed a working connection, as the operating system does when a process exits.
   */
  onUnreachable(listener: (peer: NodeId, hasHungUp?: boolean) => void): void;
  /**
   * Sets the peers to connect to, each with its possible addresses (`host:port`), the most likely first. This
   * node's own id is ignored. Connections to peers that are no longer listed are closed, and the others stay
   * open.
   */
  setPeers(peers: ReadonlyMap<NodeId, readonly string[]>): void;
  /** Returns the addresses and liveness of the peers last passed to `setPeers`. */
  peers(): readonly PeerView[];
  /**
   * Returns how many bytes a peer has sent on its current connection for entries, including those of an incomplete frame. A
   * transport that delivers frames whole omits it.
   */
  receivedEntryBytes?(from: NodeId): number;
  /** Returns the duplicates that this node has seen recently. A transport without connections omits it. */
  duplicates?(): readonly Duplicate[];
  start(): Promise<void>;
  /** Stops the transport. No frames are delivered afterwards. */
  stop(): Promise<void>;
}

/**
 * A class of peer traffic. Each lane has its own connection, so that a large frame never delays a heartbeat.
 */
export type Lane = "control" | "entries" | "bulk";

/** The Raft message types that carry or acknowledge entries, by etcd's numbers: MsgApp and MsgAppResp. */
const ENTRY_MESSAGES: ReadonlySet<number> = new Set([3, 4]);

/**
 * Chooses which of the three connections to a peer carries a frame: "entries" for log replication, "bulk" for
 * large transfers, and "control" for the rest. Small RPCs use "control", because on a slow network they could
 * time out behind queued log entries.
 */
export function laneOf(frame: PeerFrame): Lane {
  if (frame.kind === "raft") return ENTRY_MESSAGES.has(frame.message.kind) ? "entries" : "control";
  if (frame.kind === "proposal") return "entries";
  return frame.isBulk ? "bulk" : "control";
}
