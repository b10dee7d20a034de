/** The output of the state machine: a result for each command's caller, and effects that the replica carries out. */
import type { ErrorCode } from "../base/errors.js";
import { hashText } from "./hash.js";

/** `id` is never reused after the topic is deleted. */
export interface TopicRef {
  readonly id: number;
  readonly name: string;
}

/** A committed message. The same object goes to the store and to every live subscriber. */
export interface StoredMessage {
  /** Place in the whole stream: 1, 2, 3, ... one order for all topics. */
  readonly position: number;
  /** Place in its topic: 0, 1, 2, ... contiguous. */
  readonly offset: number;
  readonly topic: TopicRef;
  readonly timestampMs: number;
  readonly payload: Uint8Array;
  readonly contentType: string;
  readonly qos: 0 | 1 | 2;
  readonly retain: boolean;
  /** 0 for never. */
  readonly expiresAtMs: number;
  /** As in `OutgoingMessage`. */
  readonly properties: Uint8Array;
  /**
   * For No Local: the number of the publishing session, 0 for none. A retained message may outlive the session, so it has the
   * client's number instead (`clientNumberOf`).
   */
  readonly publisher: number;
}

/** The answer to a request, as its caller gets it. */
export type Reply = Pick<StoredMessage, "payload" | "contentType" | "properties">;

/** Sessions have lower numbers. */
const CLIENT_NUMBER_MIN = 2 ** 48;

/** Stands for a client id, whichever session it has (MQTT-3.8.3-3): never 0, never the number of a session, below 2^49. */
export function clientNumberOf(clientId: string): number {
  return CLIENT_NUMBER_MIN + hashText(clientId);
}

/** A message's size for memory limits. Properties count, because they may be larger than the payload. */
export function bodyBytes({ payload, properties }: Pick<StoredMessage, "payload" | "properties">): number {
  return payload.length + properties.length;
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
  /** An Idempotency-Key was seen before: these are the first answer's places, and nothing was appended. */
  readonly replayed: boolean;
  /** For each write of a transaction, its first offset or its due time. */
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
  /** Identifies the connection; each of its commands carries this number. */
  readonly epoch: number;
  /** Session Present (MQTT 5.0, 3.2.2.1.1). */
  readonly present: boolean;
}

export type CommandResult =
  | Published
  | Delayed
  | { readonly kind: "done" }
  | Opened
  /** For each subscription: whether the session already had its filter, and the reason for a refusal. */
  | {
      readonly kind: "subscribed";
      readonly subscriptions: readonly { readonly existed: boolean; readonly refused: ErrorCode | null }[];
    }
  /** For each filter: whether the session had such a subscription. */
  | { readonly kind: "unsubscribed"; readonly existed: readonly boolean[] }
  | { readonly kind: "leased"; readonly leases: readonly Lease[] }
  /** The places of the acknowledgements that had no effect. */
  | { readonly kind: "acked"; readonly stale: readonly number[] }
  | Failed;

export interface Failed {
  readonly kind: "failed";
  readonly code: ErrorCode;
  readonly detail?: string;
  /** A transaction's first unmet condition, counted on through its `done`, and the position of that topic's retained message or 0. */
  readonly unmet?: { readonly index: number; readonly position: number };
}

export const DONE: CommandResult = Object.freeze({ kind: "done" });
export const DISPLACED: CommandResult = Object.freeze({ kind: "failed", code: "session_displaced" });
export const UPGRADE_PENDING: CommandResult = Object.freeze({ kind: "failed", code: "upgrade_pending" });

/** The result of a command in a late envelope (`Deadline`). */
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
  /** A deletion named no existing topic. Dead letters from an ended topic of that name must still be erased. */
  | { readonly kind: "name-deleted"; readonly name: string }
  /** An empty topic ended. Its name may return, so its subscribers stay. */
  | { readonly kind: "topic-ended"; readonly topic: TopicRef }
  /** The owning node must close the connection that has this `epoch`. */
  | {
      readonly kind: "session-displaced";
      readonly session: number;
      readonly epoch: number;
      readonly clientId: string;
      readonly owner: SessionOwner;
      readonly reason: DisplacedReason;
    }
  /** Messages of shares for a connected member, in the order in which they are to be sent. */
  | {
      readonly kind: "shared-assigned";
      readonly session: number;
      readonly epoch: number;
      readonly owner: SessionOwner;
      readonly items: readonly SharedItem[];
    }
  /** Jobs for a pull that has waited at this process. */
  | {
      readonly kind: "leased";
      readonly consumer: number;
      readonly to: SessionOwner;
      readonly pull: number;
      readonly leases: readonly Lease[];
    }
  /** The group has taken this process for dead, and has released its holds on presences or passes over its pulls. */
  | { readonly kind: "holds-released"; readonly of: SessionOwner }
  /** For the requests that wait on this topic, at any process. `user` is the responder. */
  | { readonly kind: "replied"; readonly topic: string; readonly reply: Reply; readonly user: string }
  /** The consumer of this number was made, changed in any way, or deleted. */
  | { readonly kind: "consumer-changed"; readonly consumer: number };

/** A consumer's job as it was when it was leased. */
export interface Lease {
  /** Of the job. */
  readonly number: number;
  readonly lease: number;
  readonly attempt: number;
  readonly topicId: number;
  readonly position: number;
  readonly isRedriven: boolean;
}

/** A copy that later changes of the job leave alone. */
export function leaseOf({ number, lease, attempt, topicId, position, isRedriven }: Lease): Lease {
  return { number, lease, attempt, topicId, position, isRedriven };
}

/** The process that a client is connected to. */
export interface SessionOwner {
  readonly node: string;
  readonly incarnation: number;
}

/** The process that submitted an envelope. */
export function ownerOf({ origin, incarnation }: Pick<Applied, "origin" | "incarnation">): SessionOwner {
  return { node: origin, incarnation };
}

export function isSameOwner(one: SessionOwner | null, other: SessionOwner): boolean {
  return one?.node === other.node && one.incarnation === other.incarnation;
}

const EDGE_NAME = /^(?:edge|worker)-[\w.-]{1,100}$/;

/** Whether a node is an edge or a worker. The ids of members are numbers. */
export function isEdge(node: string): boolean {
  return EDGE_NAME.test(node);
}

const WORKER_NAME = /^worker-(\d+)-\d+-\w+$/;

/** The id of a worker's node, from the name `worker-NODE-NUMBER-TAG`; `null` for a member or an edge. */
export function nodeOfWorker(name: string): string | null {
  return WORKER_NAME.exec(name)?.[1] ?? null;
}

/** The node that users see a process as: a worker is part of its node, and an edge stands for itself. */
export function nodeOf(process: string): string {
  return nodeOfWorker(process) ?? process;
}

/** Taken over by another connection of its client id; ended by an operator; its node was thought dead; it lost its login or a right in use. */
export type DisplacedReason = "taken_over" | "administrative" | "node_down" | "revoked";

/** One message of a share, given to one member. */
export interface SharedItem {
  /** Number of the share: the `source` of the subscription and of its progress. */
  readonly source: number;
  readonly topicId: number;
  readonly position: number;
  /**
   * Head of the stream when this session was given it. Before behaviour 3 this is its place among the session's other deliveries, so that every node
   * gives out the same packet identifiers.
   */
  readonly asOf: number;
  /** Fixed at assignment, even if the subscription changes. QoS 0 items appear only in the effect, not in the state. */
  readonly qos: 0 | 1 | 2;
  /** PUBREC came and PUBCOMP did not: only PUBREL is sent. */
  readonly received: boolean;
  /** An earlier connection of this session got the message, so it is sent with DUP. */
  readonly again: boolean;
}

/** The `items` that are not in `known`. */
export function itemsBeyond(
  items: readonly SharedItem[],
  known: readonly SharedItem[],
): readonly SharedItem[] {
  const keyOf = ({ source, position }: SharedItem): string => `${source}/${position}`;
  const isKnown = new Set(known.map(keyOf));
  return items.filter((item) => !isKnown.has(keyOf(item)));
}

/** Orders the items of several shares by assignment. The sort is stable, so each share keeps its own order. */
export function asGiven(items: readonly SharedItem[]): readonly SharedItem[] {
  return [...items].sort((a, b) => a.asOf - b.asOf);
}

/** The outcome of one envelope. */
export interface Applied {
  readonly origin: string;
  readonly incarnation: number;
  readonly sequence: number;
  /** "duplicate": applied before, "out-of-order": its predecessor is missing. Nothing was done in either case. */
  readonly outcome: "applied" | "duplicate" | "out-of-order";
  /** It was applied after its deadline. */
  readonly isLate?: boolean;
  /** One per command, in order; empty unless applied. */
  readonly results: readonly CommandResult[];
  readonly effects: readonly Effect[];
}

type Displaced = Omit<Extract<Effect, { kind: "session-displaced" }>, "kind">;

/** The live session to which a share assigns a message. */
interface Assignee {
  readonly number: number;
  readonly epoch: number;
  readonly owner: SessionOwner | null;
}

/** Collects the effects of one envelope in order. Messages join one append, until the deletion or end of a topic begins another. */
export class EffectList {
  /** Of the retained messages that merge patches have read. */
  patchedBytes = 0;
  patchedBytesByUser: Map<string, number> | null = null;
  /** Of the wills that were published. */
  willBytes = 0;
  /** See `Envelope.lacksRoom`. */
  lacksRoom = false;
  readonly #effects: Effect[] = [];
  #messages: StoredMessage[] = [];
  /** The messages of shares assigned to each connection. */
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

  /** The effect follows all messages so far, so that its listener finds them stored. */
  atEnd(effect: Effect): void {
    this.#endAppend();
    this.#effects.push(effect);
  }

  /** The session must be connected. */
  assigned(session: Assignee, item: SharedItem): void {
    this.#assigned ??= new Map();
    const present = this.#assigned.get(session);
    if (present?.epoch === session.epoch) present.items.push(item);
    else this.#assigned.set(session, { epoch: session.epoch, items: [item] });
  }

  finish(): readonly Effect[] {
    this.#endAppend();
    for (const [session, { epoch, items }] of this.#assigned ?? []) {
      const { number, owner } = session;
      // The connection may have ended since, in the same envelope.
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
