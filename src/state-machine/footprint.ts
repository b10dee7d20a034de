/**
 * Estimates the memory that each part of the state uses on a node, in bytes. Memory is calculated instead of
 * measured, so garbage is not included, a deletion counts immediately, and a command's cost is known before
 * it is committed. The estimates never affect the result of applying a command.
 *
 * The numbers are for 64-bit V8, with hash tables one third empty.
 * test/unit/state-machine/footprint.memory.test.ts compares them with the real heap.
 */

import { FatalError } from "../base/errors.ts";
import { ACTIVE_TOPIC_BYTES, type GivenMemory, memoryFor, type StateSize } from "../base/limits/limits.ts";
import type { Publisher } from "./publisher.ts";

export const COSTS = Object.freeze({
  /** Bytes per topic: 328 in the state machine, and the rest in the message store's tables. */
  topic: 552,
  retained: 170,
  /** Bytes per publisher of a retained message or a closed connection, excluding its names. */
  publisher: 48,
  /** Bytes per expiring item, for its entry in the heap of due times. */
  expiry: 150,
  /**
   * Bytes of overhead per buffer. A will message, or a body larger than `INLINE_BYTES_MAX`, needs its own
   * buffer.
   */
  buffer: 200,
  /** Bytes per topic name in a `TopicTree`. `branch` is the cost of each level at which names diverge. */
  leaf: 70,
  branch: 290,
  pastTopic: 220,
  key: 230,
  /** Bytes per topic that has idempotency keys, for the list of those keys. */
  keysOfTopic: 100,
  /**
   * Bytes of overhead per user: `keysOfUser` for the list of the user's idempotency keys, and `holding` for
   * the counters that track the user's quotas.
   */
  keysOfUser: 400,
  holding: 200,
  session: 530,
  /** Bytes per entry in a list of dropped messages. */
  drop: 110,
  /** Bytes per remembered session that has ended, in addition to its encoded form. */
  discardedSession: 300,
  endedConnection: 350,
  subscription: 70,
  /**
   * The bytes of memory needed to track one SUBSCRIBE whose retained messages are still being sent. Each of
   * its topic filters adds `passFilter` bytes.
   */
  pass: 400,
  passFilter: 100,
  /** Bytes per shared subscription, and per subscriber. The first includes half a list of dropped messages. */
  share: 5_600,
  member: 700,
  /**
   * Bytes per message that a shared subscription has assigned to a subscriber. An unassigned message costs
   * `sharedWaiting`.
   */
  sharedHeld: 100,
  sharedWaiting: 70,
  /** What an ordered shared subscription adds for each of its messages, and for each key that has any. */
  orderedMessage: 70,
  orderedKey: 170,
  shareSettings: 150,
  /** Bytes for a shared subscription's record of dead letters, and for each small entry such as a failing message. */
  shareLetters: 1_000,
  sharedNote: 150,
  accessRule: 300,
  /** A revocation with its timer, without its texts. */
  revocation: 400,
  /** Bytes per retention rule, including its trie entry and its statistics. */
  retentionRule: 900,
  /**
   * Bytes per delayed publish, including its entry in the heap of due times. Each topic with delayed
   * publishes adds `delaysOfTopic`.
   */
  delay: 270,
  delaysOfTopic: 270,
  /** Bytes per consumer with an empty job table. Each of its filters adds `consumerFilter`. */
  consumer: 2_600,
  consumerFilter: 250,
  /** Bytes per job in a consumer's table, and per waiting pull request. */
  job: 220,
  /**
   * The bytes of memory for each topic's job queue in a consumer, excluding the jobs. The consumer's other
   * small bookkeeping objects are estimated at the same size.
   */
  lane: 100,
  presence: 380,
  holder: 180,
});

/** A retained payload up to this size is kept as a string, which needs no buffer of its own. */
export const INLINE_BYTES_MAX = 512;

const WIDE = /[\u0100-\uffff]/;

export function textCost(text: string): number {
  return text === "" ? 0 : 20 + (WIDE.test(text) ? 2 : 1) * text.length;
}

export function topicCost(name: string): number {
  return COSTS.topic + textCost(name);
}

/**
 * Returns the bytes that a new topic counts against the memory limit, including the working memory of an
 * active topic.
 */
export function newTopicCost(name: string): number {
  return topicCost(name) + ACTIVE_TOPIC_BYTES;
}

export function publisherCost(publisher: Publisher | null): number {
  if (publisher === null || publisher.kind === "broker") return 0;
  if (publisher.kind === "bridge") return COSTS.publisher + textCost(publisher.name);
  const { user, clientId } = publisher;
  return COSTS.publisher + textCost(user) + (clientId === user ? 0 : textCost(clientId));
}

/** The fields of a message that determine its memory cost. */
export interface Sized {
  readonly payload: { readonly byteLength: number };
  readonly properties: Uint8Array;
  readonly contentType: string;
  readonly expiresAtMs: number;
}

type Body = Omit<Sized, "expiresAtMs">;

/** Returns the estimated memory of a retained message in bytes, excluding its publisher and its entry in the topic tree. */
export function retainedCost(message: Sized): number {
  return (
    COSTS.retained + bodyCost(message, INLINE_BYTES_MAX) + (message.expiresAtMs === 0 ? 0 : COSTS.expiry)
  );
}

/** Returns the part of `retainedCost` that is allocated outside the V8 heap. */
export function retainedOutside({ payload, properties }: Body): number {
  return (payload.byteLength > INLINE_BYTES_MAX ? payload.byteLength : 0) + properties.byteLength;
}

/** Returns the most memory that a topic name can add to a `TopicTree`, in bytes. */
export function treeCostMax(name: string): number {
  return COSTS.leaf + COSTS.branch * name.split("/").length;
}

export function keyCost({
  key,
  digest,
  places,
}: Readonly<{ key: string; digest: string; places?: string | undefined }>): number {
  return COSTS.key + textCost(key) + textCost(digest) + (places === undefined ? 0 : 48 + textCost(places));
}

export function bodyCost({ payload, properties, contentType }: Body, inlineBytesMax: number): number {
  const buffers = Number(payload.byteLength > inlineBytesMax) + Number(properties.byteLength > 0);
  return 20 + payload.byteLength + properties.byteLength + buffers * COSTS.buffer + textCost(contentType);
}

export function tooLittleMemory(given: GivenMemory, size: StateSize): FatalError {
  const mib = (bytes: number): number => Math.ceil(bytes / 2 ** 20);
  const wanted = memoryFor(size);
  return new FatalError(
    "memory_too_small",
    `the state needs at least ${mib(size.memoryBytes)} MiB, too much for a heap of ${mib(given.heapBytes)} MiB in ${mib(given.totalBytes)} MiB of memory; ` +
      `nothing is lost: give the node at least ${mib(wanted.totalBytes)} MiB, and start it with NODE_OPTIONS=--max-old-space-size=${mib(wanted.heapBytes)}`,
  );
}
