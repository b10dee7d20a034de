/**
 * Port: frames between peers. Delivery is best effort and in order per lane; Raft and the callers of calls cope with loss.
 * Frames are values: a transport within one process passes them on as they are, one over a network encodes them
 * (frame-codec.ts). Implementations: tcp-transport.ts, and a memory twin in test/support. One contract suite runs on both.
 */
import type { GroupId, NodeId, PeerMessage } from "../base/types.js";

export interface RaftFrame {
  readonly kind: "raft";
  readonly group: GroupId;
  readonly message: PeerMessage;
}

/** A batch on its way from the node that made it to the one that leads. */
export interface ProposalFrame {
  readonly kind: "proposal";
  readonly group: GroupId;
  readonly payload: Uint8Array;
}

/** A request to a peer. A loss is not reported: the caller has a deadline (calls.ts). */
export interface RequestFrame {
  readonly kind: "request";
  readonly group: GroupId;
  /** Chosen by the caller, unique since its start. */
  readonly call: number;
  readonly method: string;
  /** Small values only, never payloads. */
  readonly params: CallParams;
  /** Request and response use the bulk lane. */
  readonly isBulk: boolean;
}

/** The answer to a request. */
export interface ResponseFrame {
  readonly kind: "response";
  readonly group: GroupId;
  readonly call: number;
  readonly isBulk: boolean;
  /** Null when it worked, else a code and a text for people. */
  readonly error: { readonly code: string; readonly text: string } | null;
  readonly params: CallParams;
  readonly bytes: Uint8Array;
}

/** JSON object of small facts. */
export type CallParams = Readonly<Record<string, unknown>>;

export type PeerFrame = RaftFrame | ProposalFrame | RequestFrame | ResponseFrame;

/** The state of the link to a peer. */
export interface PeerView {
  readonly id: NodeId;
  /** Each `host:port` at which the peer is dialled. */
  readonly addresses: readonly string[];
  /** The peer was heard within the last election timeout, or the last second if that is longer. */
  readonly isAlive: boolean;
}

export interface Transport {
  /**
   * Queues a frame for a peer; never blocks, never throws: a frame that cannot be sent (unknown peer, no link, a full lane)
   * is dropped and `onUnreachable` told.
   */
  send(to: NodeId, frame: PeerFrame): void;
  /** Sets the one receiver of frames for this node; `from` is the authenticated sender. Called once, before `start`. */
  onFrame(receiver: (from: NodeId, frame: PeerFrame) => void): void;
  /**
   * Sets the listener for unreachable peers. Called once, before `start`. `hasHungUp` is true when the other side closed a working link, as
   * the operating system does for a process that has ended.
   */
  onUnreachable(listener: (peer: NodeId, hasHungUp?: boolean) => void): void;
  /**
   * Sets the peers, each with its possible `host:port`s, the likeliest first; this node's own id is ignored. Links to former
   * peers are closed, the others kept.
   */
  setPeers(peers: ReadonlyMap<NodeId, readonly string[]>): void;
  /** The peers of the last `setPeers`. */
  peers(): readonly PeerView[];
  start(): Promise<void>;
  /** No frame is given to the receiver after. */
  stop(): Promise<void>;
}

/** Each lane is a connection of its own, so that a large frame never delays a heartbeat. */
export type Lane = "control" | "entries" | "bulk";

/** etcd's numbers of Raft messages that carry entries or answer them: MsgApp, MsgAppResp. */
const ENTRY_MESSAGES: ReadonlySet<number> = new Set([3, 4]);

/** Small requests avoid the lane of entries, whose backlog on a slow link may outlast their deadline. */
export function laneOf(frame: PeerFrame): Lane {
  if (frame.kind === "raft") return ENTRY_MESSAGES.has(frame.message.kind) ? "entries" : "control";
  if (frame.kind === "proposal") return "entries";
  return frame.isBulk ? "bulk" : "control";
}
