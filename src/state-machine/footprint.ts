/**
 * The memory that the parts of the state take on a node, in bytes. It is counted instead of read from the heap, so garbage plays no part,
 * a deletion counts at once, and the cost of a command is known before it is committed. It decides no result of a command.
 *
 * The figures are those of V8 on 64 bits, with hash tables a third empty. test/unit/state-machine/footprint.memory.test.ts compares them with the heap.
 */
import { FatalError } from "../base/errors.js";
import { type GivenMemory, memoryFor, type StateSize, TOPIC_AT_WORK_BYTES } from "../base/limits/limits.js";

export const COSTS = Object.freeze({
  /** 290 in the machine, the rest in the message store's tables. */
  topic: 500,
  retained: 170,
  /** The entry among the deadlines. */
  expiry: 150,
  /** A body above `INLINE_BYTES_MAX`, or a will's. */
  buffer: 200,
  /** Of a `TopicTree`: a name, and a level at which names part. */
  leaf: 70,
  branch: 290,
  pastTopic: 220,
  key: 230,
  /** The list of a topic's idempotency keys. */
  keysOfTopic: 100,
  /** The queue of a user's idempotency keys, and the sums of what a user holds. */
  keysOfUser: 400,
  holding: 200,
  session: 480,
  endedConnection: 350,
  subscription: 70,
  /** An unfinished pass over retained messages, and each of its filters. */
  pass: 400,
  passFilter: 100,
  share: 2_500,
  member: 700,
  /** A message that a member holds, and one that waits. */
  sharedHeld: 100,
  sharedWaiting: 70,
  accessRule: 300,
  /** With its place in the trie, and its figures. */
  retentionRule: 900,
  /** A delayed publish with its entry among the deadlines, and the table of a topic's delayed publishes. */
  delay: 270,
  delaysOfTopic: 230,
  /** With its empty table, and each of its filters. */
  consumer: 2_600,
  consumerFilter: 250,
  /** A message in a consumer's table, and a pull that waits. */
  job: 220,
  /** With topic order: a topic that has jobs, and again if it has a bookmark. Also a range of dead letters. */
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

/** As it counts against the limit. */
export function newTopicCost(name: string): number {
  return topicCost(name) + TOPIC_AT_WORK_BYTES;
}

/** The parts of a message that decide its cost. */
export interface Sized {
  readonly payload: { readonly byteLength: number };
  readonly properties: Uint8Array;
  readonly contentType: string;
  readonly expiresAtMs: number;
}

type Body = Omit<Sized, "expiresAtMs">;

/** Without its place in the tree of names. */
export function retainedCost(message: Sized): number {
  return (
    COSTS.retained + bodyCost(message, INLINE_BYTES_MAX) + (message.expiresAtMs === 0 ? 0 : COSTS.expiry)
  );
}

/** The part of `retainedCost` that lies outside the heap. */
export function retainedOutside({ payload, properties }: Body): number {
  return (payload.byteLength > INLINE_BYTES_MAX ? payload.byteLength : 0) + properties.byteLength;
}

/** The most that a name adds to a `TopicTree`. */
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
