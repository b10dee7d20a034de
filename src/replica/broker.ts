/** The protocol servers' interface to their node. They hold sockets, and decide nothing durable. */

import type { Login } from "../base/access/model.js";
import type { Command } from "../state-machine/command.js";
import type { CommandResult, Effect } from "../state-machine/effects.js";
import type { Queries } from "../state-machine/features.js";
import type { SubscribeRequest, Subscription } from "../topics/subscriber.js";
import type { MemoryWatch } from "./admission/memory-watch.js";
import type { MessageReader } from "./message-reader.js";
import type { TopicReader } from "./topic-reader.js";

export type { ListedTopic, NodeFigures, TopicView } from "./topic-reader.js";

/** A member as GET /cluster shows it. */
export interface MembershipView {
  readonly id: string;
  readonly role: "leader" | "voter" | "learner";
  /** Where peers dial it; `null` for a group of one without a peer port. */
  readonly peer: string | null;
  /** This node has heard from it within the last second. */
  readonly alive: boolean;
  /** Highest entry known to be on its disk; 0 where this node does not know. */
  readonly matchIndex: number;
  /** Present while the leader brings the member up to date. */
  readonly catchUp?:
    | {
        readonly by: "log" | "snapshot";
        readonly bytesLeft: number;
        readonly bytesTotal: number;
        /** `null` while the member does not gain on the leader. */
        readonly secondsLeft: number | null;
      }
    | undefined;
}

/** An edge or a worker as GET /cluster shows it. */
export interface EdgeView {
  readonly name: string;
  /** The id of the member that feeds it. */
  readonly member: string;
  readonly isWorker: boolean;
  readonly version: string;
  /** `host:port` of its listeners; "" while it starts. */
  readonly mqtt: string;
  readonly http: string;
  readonly clients: number;
  readonly appliedIndex: number;
  /** Entries that its member has applied and it has not. */
  readonly lag: number;
  /** When it connected to this member. */
  readonly sinceMs: number;
}

/** How this node and its group are doing. */
export interface NodeStatus {
  readonly nodeId: string;
  readonly leaderId: string;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly members: readonly MembershipView[];
}

/** The account of its disk that a node adds to GET /readyz. */
export interface DiskNotice {
  readonly state: "ok" | "low" | "full" | "paused";
  readonly freeBytes: number;
  readonly totalBytes: number;
  readonly takesPublishes: boolean;
  /** By the reason that they stay. */
  readonly heldBytes: Readonly<Record<string, number>>;
  /** Messages since the start, by whose retention was cut short. */
  readonly removedEarly: { readonly node: number; readonly topic: number };
}

/** Whether the node takes reads and writes; `reason` is for people. `canRead`: a node without a leader still serves reads. */
export type Readiness =
  | { readonly ready: true }
  | { readonly ready: false; readonly reason: string; readonly canRead: boolean };

/** Receives the effects of committed entries on sessions that are connected to this process. */
export interface SessionListener {
  /** The connection of this epoch has lost its session. */
  displaced(effect: Extract<Effect, { kind: "session-displaced" }>): void;
  /** Messages of shares were given to a member that is connected here. */
  assigned(effect: Extract<Effect, { kind: "shared-assigned" }>): void;
}

/** `isTouched` is false for a login for which nothing has changed. */
export type AccessListener = (isTouched: (login: Login) => boolean) => void;

/** The replicated state, as each feature's declaration lets the node read it. `behaviour` numbers the rules in force. */
export type StateQueries = Queries & { readonly behaviour: number };

export interface Broker {
  /**
   * Submits a command. `done` is called exactly once: when this node has applied it, or at once with `failed` and `overloaded`,
   * `disk_full`, `memory_full`, `not_ready` or `shutting_down` when it was not taken. Several `done` calls of one log entry come in one go,
   * synchronously: a server that answers many of them should gather its bytes until the next tick.
   *
   * A publish or an act of management comes with the login whose right the server has checked in this turn of the event loop. The command
   * then fails if that right is revoked before it is applied.
   */
  submit(command: Command, done: (result: CommandResult) => void, login?: Login): void;

  /** True while so much waits for commit that servers should stop reading from publishers. */
  readonly saturated: boolean;
  /** Most of what waits is another user's. A flood over HTTP may never let the queue drain, so this user must not wait for that. */
  isFloodedByOther?(user: string): boolean;
  /** Calls `listener` once, when the node is not saturated any more. */
  onceDrained(listener: () => void): void;

  /** A snapshot replaces this object and its views, so do not keep them. */
  readonly state: StateQueries;
  readonly topics: TopicReader;
  readonly messages: MessageReader;
  /** The memory for what clients need of this node alone: event streams, unreplicated filters, and lists. */
  readonly memory: Pick<MemoryWatch, "takesClients" | "lackFor" | "reserveList">;

  /** Position of the newest applied message. */
  readonly head: number;
  /** The event id of a position: opaque to users, printable ASCII without spaces. */
  eventId(position: number): string;
  /** The position that an event id names. Throws `JangadaError` `invalid_cursor` for a foreign, malformed or future id. */
  positionOf(eventId: string): number;

  subscribe(request: SubscribeRequest): Subscription;

  /** The listener hears of each change of the rules, by an entry or a snapshot, before any later message can be delivered. */
  listenToAccess(listener: AccessListener): void;
  /** Sets the only listener; called before any client connects. */
  listenToSessions(listener: SessionListener): void;
  /** `host:port` of the MQTT server of another node that is up, for Server Reference; `null` when none is known. */
  otherNode(): string | null;

  readiness(): Readiness;
  status(): NodeStatus;
  /** The log's time, in which all times are stored. A client gives and gets dates, so `state.calendar` has to convert them. */
  nowMs(): number;
  /** The date that a message would get now. */
  dateMs(): number;
  /** The log's time at which a request that is read now may have arrived: earlier than `nowMs` if the process has just stood still. */
  arrivalMs(): number;
}
