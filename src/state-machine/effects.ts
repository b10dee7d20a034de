/**
 * The output of the state machine: a result for each command's caller, and effects that the replica carries
 * out.
 */

import type { ErrorCode } from "../base/errors.ts";
import { hashText } from "./hash.ts";
import type { MessageContent, StoredMessage, TopicRef } from "./message.ts";

/** The reply to a request, as the requester receives it. */
export type Reply = MessageContent;

/**
 * The offset that is added to the hash of a client id. A message's `publisher` field holds either such a hash
 * or a session id, and session ids stay below this value, so the two cannot be confused.
 */
const CLIENT_NUMBER_MIN = 2 ** 48;

/**
 * Hashes an MQTT client id to a number below 2^49 that is never 0 or a session id. A retained message stores
 * this number as its publisher, so that No Local (MQTT-3.8.3-3) still recognizes the client in a later
 * session.
 */
export function clientNumberOf(clientId: string): number {
  return CLIENT_NUMBER_MIN + hashText(clientId);
}

/** The result of a publish: the positions and offsets of its messages. */
export interface Published {
  readonly kind: "published";
  readonly topic: string;
  readonly count: number;
  readonly firstPosition: number;
  readonly lastPosition: number;
  readonly firstOffset: number;
  readonly lastOffset: number;
  readonly timestampMs: number;
  /**
   * Whether the idempotency key was used before. If so, nothing was appended, and the positions and offsets
   * are those of the original publish.
   */
  readonly replayed: boolean;
  /**
   * For a transaction, one number for each of its publishes: the offset of the first message within its topic
   * or, for a delayed publish, the time at which it is due.
   */
  readonly places?: readonly number[] | undefined;
}

/** The result of a delayed publish. Its messages get their positions when they are due. */
export interface Delayed extends Pick<Published, "topic" | "count" | "replayed"> {
  readonly kind: "delayed";
  readonly key: string;
  readonly dueMs: number;
}

export interface Opened {
  readonly kind: "opened";
  readonly session: number;
  /**
   * A counter that increases each time a client connects to this MQTT session. The connection's commands
   * carry it, so that they can be told apart from those of an earlier connection.
   */
  readonly epoch: number;
  /** Session Present (MQTT 5.0, 3.2.2.1.1). */
  readonly present: boolean;
  /** Why the will message cannot be stored, if the node has found that. */
  readonly invalidWill?: string;
}

export type CommandResult =
  | Published
  | Delayed
  | { readonly kind: "done" }
  /** The messages were refused with this error, and became dead letters because their publisher cannot be told. */
  | { readonly kind: "dead-lettered"; readonly code: ErrorCode; readonly reason: string }
  | Opened
  /**
   * The result of a subscribe. For each subscription, it says whether the session already had the filter, and
   * gives the error code if it was rejected.
   */
  | {
      readonly kind: "subscribed";
      readonly subscriptions: readonly { readonly existed: boolean; readonly refused: ErrorCode | null }[];
    }
  /** The result of an unsubscribe. For each filter, it says whether the session had that subscription. */
  | { readonly kind: "unsubscribed"; readonly existed: readonly boolean[] }
  | { readonly kind: "leased"; readonly leases: readonly Lease[] }
  /**
   * The result of acknowledging jobs. `stale` lists the indexes of the acknowledgements that had no effect.
   */
  | { readonly kind: "acked"; readonly stale: readonly number[] }
  | Failed;

export interface Failed {
  readonly kind: "failed";
  readonly code: ErrorCode;
  readonly detail?: string;
  /**
   * Says which precondition made a transaction fail. `index` points into the list of the transaction's
   * conditions followed by its job acknowledgements.
   *
   * If the condition was about a topic's retained message, `position` is the stream position of the message
   * actually found, or 0 if there was none.
   */
  readonly unmet?: { readonly index: number; readonly position: number };
}

export const DONE: CommandResult = Object.freeze({ kind: "done" });
export const DISPLACED: CommandResult = Object.freeze({ kind: "failed", code: "session_displaced" });
/** What a command with a `violation` returns instead of storing its messages. See schemas/rules/violations.ts. */
export const INVALID_PAYLOAD: CommandResult = Object.freeze({ kind: "failed", code: "invalid_payload" });
export const UPGRADE_PENDING: CommandResult = Object.freeze({ kind: "failed", code: "upgrade_pending" });

/** The result of a command whose batch missed its `Deadline`. */
export const LATE: CommandResult = Object.freeze({
  kind: "failed",
  code: "no_leader",
  detail: "the request did not reach a leader in time, so it was not applied; send it again",
});

export type Effect =
  /** New messages in position order; positions are contiguous within the effect. */
  | { readonly kind: "append"; readonly messages: readonly StoredMessage[] }
  | { readonly kind: "topic-created"; readonly topic: TopicRef }
  | { readonly kind: "topic-deleted"; readonly topic: TopicRef }
  /**
   * Tells the node to erase the dead letters that came from the topic `name`, which a client asked to delete
   * but which does not exist. Dead letters can outlive their topic, because an empty topic may be removed
   * automatically.
   */
  | { readonly kind: "name-deleted"; readonly name: string }
  /**
   * An empty topic was removed automatically. A later publish may create it again, so its subscribers stay
   * subscribed.
   */
  | { readonly kind: "topic-ended"; readonly topic: TopicRef }
  /**
   * Tells the process `owner` to close an MQTT client's connection. `epoch` says which of the session's
   * successive connections is meant.
   */
  | {
      readonly kind: "session-displaced";
      readonly session: number;
      readonly epoch: number;
      readonly clientId: string;
      readonly owner: SessionOwner;
      readonly reason: DisplacedReason;
    }
  /**
   * Messages of shared subscriptions were assigned to a connected session. They must be sent in this order.
   */
  | {
      readonly kind: "shared-assigned";
      readonly session: number;
      readonly epoch: number;
      readonly owner: SessionOwner;
      readonly items: readonly SharedItem[];
    }
  /**
   * A consumer has handed jobs to a worker that was waiting for them. `to` is the broker process that holds
   * the worker's request and must now respond to it.
   */
  | {
      readonly kind: "leased";
      readonly consumer: number;
      readonly to: SessionOwner;
      readonly pull: number;
      readonly leases: readonly Lease[];
    }
  /**
   * The cluster has declared the broker process `of` dead. Its clients no longer count as online in presence
   * topics, and their waiting pull requests get no jobs.
   */
  | { readonly kind: "holds-released"; readonly of: SessionOwner }
  /**
   * A reply was sent to the requests that are waiting on this topic, in any process. `user` is the responder.
   */
  | { readonly kind: "replied"; readonly topic: string; readonly reply: Reply; readonly user: string }
  /** The shared subscription with this number needs the leader to read messages or to write dead letters. */
  | { readonly kind: "group-in-need"; readonly group: number }
  /** The consumer with this number was created, changed in any way, or deleted. */
  | { readonly kind: "consumer-changed"; readonly consumer: number };

/** A snapshot of a consumer's job at the time it was leased. */
export interface Lease {
  /** The number that identifies the leased job. */
  readonly number: number;
  readonly lease: number;
  readonly attempt: number;
  readonly topicId: number;
  readonly position: number;
  readonly isRedriven: boolean;
}

/** Returns a copy of a job's lease fields, which later changes to the job do not affect. */
export function leaseOf({ number, lease, attempt, topicId, position, isRedriven }: Lease): Lease {
  return { number, lease, attempt, topicId, position, isRedriven };
}

/** The process that a client is connected to. */
export interface SessionOwner {
  readonly node: string;
  readonly incarnation: number;
}

/** Returns the process that submitted a batch of commands. */
export function ownerOf({ origin, incarnation }: Pick<Applied, "origin" | "incarnation">): SessionOwner {
  return { node: origin, incarnation };
}

export function isSameOwner(one: SessionOwner | null, other: SessionOwner): boolean {
  return one?.node === other.node && one.incarnation === other.incarnation;
}

const EDGE_NAME = /^(?:edge|worker)-[\w.-]{1,100}$/;

/**
 * Returns whether a node name belongs to an edge or a worker process. Raft members have numeric ids instead.
 */
export function isEdge(node: string): boolean {
  return EDGE_NAME.test(node);
}

const WORKER_NAME = /^worker-(\d+)-\d+-\w+$/;

/**
 * Returns the id of a worker process's parent node, which is NODE in the name `worker-NODE-NUMBER-TAG`.
 * Returns `null` if `name` is not that of a worker process.
 */
export function nodeOfWorker(name: string): string | null {
  return WORKER_NAME.exec(name)?.[1] ?? null;
}

/**
 * Returns the node name that users see for a process: the parent node for a worker process, and otherwise the
 * process's own name.
 */
export function nodeOfProcess(process: string): string {
  return nodeOfWorker(process) ?? process;
}

/**
 * Why the cluster closes a client's connection: another connection took over the client id, an operator
 * closed it, its node was declared dead, or its credentials or a permission in use were revoked.
 */
export type DisplacedReason = "taken_over" | "administrative" | "node_down" | "revoked" | "ack_timeout";

/** A message of a shared subscription that is assigned to one subscriber. */
export interface SharedItem {
  /**
   * The id of the shared subscription that the message came through. The session's subscription and its
   * acknowledgements carry the same id in their `source` field.
   */
  readonly source: number;
  readonly topicId: number;
  readonly position: number;
  /**
   * Places this shared subscription message among the subscriber's other messages. It is the position of the
   * newest message in the cluster at the moment when the subscriber was chosen.
   *
   * Before cluster version 3, a resumed session needs this order to give each message the same packet
   * identifier again.
   */
  readonly asOf: number;
  /**
   * The QoS at which the message is sent to its subscriber. It stays the same if the subscriber later
   * subscribes with another QoS.
   */
  readonly qos: 0 | 1 | 2;
  /**
   * The QoS with which the message was published. It is absent if the message is only passed to the subscriber's
   * node for sending at QoS 0, and is not kept in the replicated state.
   */
  readonly messageQos?: 0 | 1 | 2;
  /** Whether the client has sent PUBREC but not yet PUBCOMP, so that only PUBREL must be sent. */
  readonly received: boolean;
  /**
   * Whether an earlier connection of this session was given the message, so that it must be sent with the DUP
   * flag.
   */
  readonly again: boolean;
  /** The hash of the message's key, if it is unacknowledged in an ordered shared subscription. */
  readonly keyHash?: number;
}

/**
 * Returns the shared subscription messages in `items` that are not in `known`. Messages are compared by
 * subscription id and stream position.
 */
export function itemsBeyond(
  items: readonly SharedItem[],
  known: readonly SharedItem[],
): readonly SharedItem[] {
  const keyOf = ({ source, position }: SharedItem): string => `${source}/${position}`;
  const isKnown = new Set(known.map(keyOf));
  return items.filter((item) => !isKnown.has(keyOf(item)));
}

/**
 * Sorts the messages of several shared subscriptions by when they were assigned. The sort is stable, so each
 * subscription keeps its own order.
 */
export function sortByAssignment(items: readonly SharedItem[]): readonly SharedItem[] {
  return [...items].sort((a, b) => a.asOf - b.asOf);
}

/** The outcome of applying one batch of commands (an `Envelope`). */
export interface Applied {
  readonly origin: string;
  readonly incarnation: number;
  readonly sequence: number;
  /**
   * Whether the batch of commands was applied. It is skipped if it was applied before ("duplicate"), if
   * the same node's previous batch has not been applied yet ("out-of-order"), or if the schemas have changed since the
   * node checked it ("outdated").
   */
  readonly outcome: "applied" | "duplicate" | "out-of-order" | "outdated";
  /**
   * Whether the batch of commands reached the Raft log after its deadline. Most kinds of command are then
   * rejected.
   */
  readonly isLate?: boolean;
  /** The result of each command, in order. The list is empty if the batch was not applied. */
  readonly results: readonly CommandResult[];
  readonly effects: readonly Effect[];
}

type Displaced = Omit<Extract<Effect, { kind: "session-displaced" }>, "kind">;

/** The connected session to which a shared subscription assigns a message. */
interface Assignee {
  readonly number: number;
  readonly epoch: number;
  readonly owner: SessionOwner | null;
}

/**
 * Collects, in order, the actions that a node must carry out after applying a batch of commands, such as
 * storing messages or closing a connection. Published messages are stored with a single action, unless
 * something must happen between them, such as the removal of a topic.
 */
export class EffectList {
  /** The total size of the retained messages that JSON merge patches have read in this batch. */
  patchedBytes = 0;
  patchedBytesByUser: Map<string, number> | null = null;
  /** The total size of the will messages published in this batch. */
  willBytes = 0;
  /**
   * Whether the cluster's disks were full when the leader appended this log entry. Delayed publishes and will
   * messages that are due then wait for a later entry.
   */
  lacksCapacity = false;
  /** Whether the messages of this log entry get a publisher. See `Envelope.recordsPublishers`. */
  recordsPublishers = false;
  readonly #effects: Effect[] = [];
  #messages: StoredMessage[] = [];
  /** The messages of shared subscriptions that this batch assigned to each connection. */
  #assigned: Map<Assignee, { readonly epoch: number; readonly items: SharedItem[] }> | null = null;

  append(message: StoredMessage): void {
    this.#messages.push(message);
  }

  topicCreated(topic: TopicRef): void {
    this.#effects.push({ kind: "topic-created", topic });
  }

  topicDeleted(topic: TopicRef): void {
    this.#endAppend();
    this.#effects.push({ kind: "topic-deleted", topic });
  }

  topicEnded(topic: TopicRef): void {
    this.#endAppend();
    this.#effects.push({ kind: "topic-ended", topic });
  }

  displaced(displaced: Displaced): void {
    this.#effects.push({ kind: "session-displaced", ...displaced });
  }

  replied(topic: string, reply: Reply, user: string): void {
    this.#effects.push({ kind: "replied", topic, reply, user });
  }

  /**
   * Adds `effect` to the list of actions that the node carries out after applying this log entry. It runs
   * after the messages published so far have been stored.
   */
  atEnd(effect: Effect): void {
    this.#endAppend();
    this.#effects.push(effect);
  }

  /** Records that a message of a shared subscription was assigned to a session, which must be connected. */
  assigned(session: Assignee, item: SharedItem): void {
    this.#assigned ??= new Map();
    const present = this.#assigned.get(session);
    if (present?.epoch === session.epoch) present.items.push(item);
    else this.#assigned.set(session, { epoch: session.epoch, items: [item] });
  }

  finish(): readonly Effect[] {
    this.#endAppend();
    if (this.#assigned === null) return this.#effects;
    for (const [session, { epoch, items }] of this.#assigned) {
      const { number, owner } = session;
      // Do not tell the node to send these shared subscription messages if the subscriber's connection closed
      // later in the same batch of commands.
      if (owner === null || session.epoch !== epoch) continue;
      this.#effects.push({ kind: "shared-assigned", session: number, epoch, owner, items });
    }
    return this.#effects;
  }

  #endAppend(): void {
    if (this.#messages.length === 0) return;
    this.#effects.push({ kind: "append", messages: this.#messages });
    this.#messages = [];
  }
}
