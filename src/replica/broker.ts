/**
 * The interface through which the protocol servers use their node. The servers own the sockets, but make no
 * decisions about durable state.
 */

import type { Identity } from "../base/access/model.ts";
import type { Command } from "../state-machine/command.ts";
import type { CommandResult, Effect } from "../state-machine/effects.ts";
import type { Queries } from "../state-machine/features.ts";
import type { SubscribeRequest, Subscription } from "../topics/subscriber.ts";
import type { WhenInvalid } from "./admission/ledger.ts";
import type { MemoryWatch } from "./admission/memory-watch.ts";
import type { MessageReader } from "./reading/message-reader.ts";
import type { TopicReader } from "./reading/topic-reader.ts";
import type { Writes } from "./scheduling/write-scheduler.ts";

export type { ListedTopic, NodeStatistics as NodeFigures, TopicView } from "./reading/topic-reader.ts";
export type { WhenInvalid };

/** A member as GET /cluster shows it. */
export interface MembershipView {
  readonly id: string;
  readonly role: "leader" | "voter" | "learner";
  /** The address at which peers connect to the member, or `null` for a single node without a peer port. */
  readonly peer: string | null;
  /** Whether this node has received anything from the member within the last second. */
  readonly alive: boolean;
  /** The index of the highest log entry known to be on the member's disk, or 0 if unknown. */
  readonly matchIndex: number;
  /** The member's progress in catching up. Present only while the leader is bringing it up to date. */
  readonly catchUp?:
    | {
        readonly by: "log" | "snapshot";
        readonly bytesLeft: number;
        readonly bytesTotal: number;
        /** The estimated time until the member is up to date, or `null` while its lag is not shrinking. */
        readonly secondsLeft: number | null;
      }
    | undefined;
}

/**
 * A process that serves clients but stores no Raft log, as GET /cluster shows it. It is either a separate
 * edge server or a node's worker process.
 */
export interface EdgeView {
  readonly name: string;
  /** The id of the Raft member from which this edge server receives its log entries. */
  readonly member: string;
  readonly isWorker: boolean;
  readonly version: string;
  /** The `host:port` of the edge's MQTT listener. Like `http`, it is "" while the edge is starting. */
  readonly mqtt: string;
  readonly http: string;
  readonly clients: number;
  readonly appliedIndex: number;
  /** How many log entries this edge server is behind the Raft member from which it replicates. */
  readonly lag: number;
  /** The time at which the edge connected to its current member. */
  readonly sinceMs: number;
}

/** The Raft status of this node and its cluster. */
export interface NodeStatus {
  readonly nodeId: string;
  readonly leaderId: string;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly members: readonly MembershipView[];
}

/** The status that `GET /cluster` shows. */
export interface ClusterStatus extends NodeStatus {
  readonly clusterId: string;
}

/** The disk status that a node includes in the response to GET /readyz. */
export interface DiskNotice {
  readonly state: "ok" | "low" | "full" | "paused";
  readonly freeBytes: number;
  readonly totalBytes: number;
  readonly takesPublishes: boolean;
  /** The bytes in use on disk, grouped by the reason why they are kept. */
  readonly heldBytes: Readonly<Record<string, number>>;
  /**
   * How many messages were deleted since startup to free disk space, although retention would have kept them.
   * `topic` counts those in topics with their own retention settings, and `node` those under the node's
   * defaults.
   */
  readonly removedEarly: { readonly node: number; readonly topic: number };
}

/**
 * Whether the node accepts reads and writes. `reason` is a human-readable explanation. `canRead` is true if
 * the node still serves reads, as it does without a leader.
 */
export type Readiness =
  { readonly ready: true } | { readonly ready: false; readonly reason: string; readonly canRead: boolean };

/** Receives the effects of committed entries on sessions that are connected to this process. */
export interface SessionListener {
  /**
   * Called when the cluster has detached a client's connection from its session, for example because another
   * connection took it over.
   */
  displaced(effect: Extract<Effect, { kind: "session-displaced" }>): void;
  /** Called when messages of a shared subscription are assigned to a client connected to this process. */
  assigned(effect: Extract<Effect, { kind: "shared-assigned" }>): void;
}

/**
 * Called when the access rules change. `isTouched` returns false for identities that the change does not
 * affect.
 */
export type AccessListener = (isTouched: (identity: Identity) => boolean) => void;

/**
 * Read-only queries on the replicated state, as declared by each feature. `clusterVersion` is the current
 * cluster version.
 */
export type StateQueries = Queries & { readonly clusterVersion: number };

export interface NodeBroker {
  /**
   * Submits a command. `done` is called exactly once, normally when this node has applied the command. It
   * gets a `failed` result if the command times out, or immediately if the command is not accepted (for
   * example `overloaded`, `disk_full`, `memory_full`, `not_ready` or `shutting_down`). The callbacks of one
   * log entry run synchronously in a row, so a server that sends many acknowledgements should buffer them
   * until the next tick.
   *
   * For a publish or a management command, pass the identity whose permission the server checked in this turn
   * of the event loop. The command fails if that permission is revoked before it is applied.
   *
   * `whenInvalid` says what becomes of a write that cannot be stored. By default, it is refused.
   */
  submit(
    command: Command,
    done: (result: CommandResult) => void,
    identity?: Identity,
    whenInvalid?: WhenInvalid,
  ): void;
  /** Returns why a write does not match its schemas now, or `null` if it does. `submit` checks that too. */
  schemaFaultOf(command: Command, identity?: Identity): string | null;
  /**
   * Calls `listener` once, just before the next command is queued, and replaces any earlier listener. A
   * command that it submits through `clock.soon` shares that command's log entry, and so its disk write. One
   * that it submits directly is applied before that command.
   */
  beforeNextSubmit(listener: (next: Command) => void): void;

  /** Shares the capacity for writes. A connection that can send many asks here before it submits each. */
  readonly writes: Writes;

  /**
   * Read access to the replicated state. Do not keep a reference to it or its views, because installing a
   * snapshot replaces them.
   */
  readonly state: StateQueries;
  readonly topics: TopicReader;
  readonly messages: MessageReader;
  /**
   * Memory accounting for client resources that are not replicated: event streams, node-local subscriptions
   * and lists of retained messages.
   */
  readonly memory: Pick<MemoryWatch, "takesClients" | "lackFor" | "reserveList">;

  /** Position of the newest applied message. */
  readonly head: number;
  /**
   * Returns the event id of a stream position. It is opaque to users, and consists of printable ASCII without
   * spaces.
   */
  eventId(position: number): string;
  /**
   * Returns the stream position of an event id. Throws `JangadaError` `invalid_cursor` if the id is
   * malformed, belongs to another stream or lies in the future.
   */
  positionOf(eventId: string): number;

  subscribe(request: SubscribeRequest): Subscription;

  /**
   * Adds a listener for changes to the access rules, whether made by a log entry or a snapshot. It is called
   * before any later message can be delivered.
   */
  listenToAccess(listener: AccessListener): void;
  /** Sets the single listener for session events. Call this before any client connects. */
  listenToSessions(listener: SessionListener): void;
  /**
   * Returns the MQTT `host:port` of another running node, for the MQTT 5 Server Reference property, or `null`
   * if none is known.
   */
  otherNode(): string | null;

  readiness(): Readiness;
  status(): NodeStatus;
  /**
   * Returns the current time on the cluster's replicated clock, which all stored timestamps use. It can
   * differ from the wall-clock dates that clients send and receive, so convert with `state.calendar`.
   */
  nowMs(): number;
  /** Returns the wall-clock timestamp that a message published now would get. */
  dateMs(): number;
  /**
   * Returns the earliest time at which the request now being read may have arrived, on the cluster's
   * replicated clock. That is normally now. If the process has just been frozen, it is earlier, since the
   * request may have waited in its socket.
   */
  arrivalMs(): number;
}
