/** Compares a node's stored messages and event streams with the recorded publishes. It does no I/O, and takes linear time. */

import type { Violation } from "./campaign.ts";
import { type History, parseKey } from "./history.ts";

/** One message as the node's history shows it. */
export interface Stored {
  readonly id: string;
  readonly offset: number;
  /** The unique key of the publish, taken from the payload. */
  readonly key: string;
}

/** One message as a subscriber received it. */
export interface Seen {
  readonly id: string;
  readonly topic: string;
  readonly key: string;
}

/** The stored messages of each topic, in the order in which the node returns them. */
export type StoredTopics = ReadonlyMap<string, readonly Stored[]>;

/**
 * Checks that a publisher's messages keep their order on one connection. Across connections, only acknowledged messages
 * must stay in order, because a node may commit an unacknowledged message at any later time.
 */
export class PublisherOrder {
  readonly #history: History;
  readonly #last = new Map<string, number>();

  constructor(history: History) {
    this.#history = history;
  }

  /** Returns false if a later message of the same publisher came before this one. */
  rises(key: string): boolean {
    const parsed = parseKey(key);
    if (parsed === null) return true;
    const { publisher, sequence } = parsed;
    const attempt = this.#history.attempt(key);
    const inSession = this.#raise(`${publisher}#${attempt?.session ?? 0}`, sequence);
    const overall = this.#raise(publisher, sequence);
    return attempt?.outcome === "ok" ? overall : inSession;
  }

  #raise(sender: string, sequence: number): boolean {
    const last = this.#last.get(sender) ?? -1;
    this.#last.set(sender, Math.max(last, sequence));
    return sequence > last;
  }
}

function checkOffsets(topic: string, stored: readonly Stored[], found: Violation[]): void {
  let expected = 0;
  for (const { offset, key } of stored) {
    if (offset !== expected) {
      const kind = offset > expected ? "gap" : "reordered";
      found.push({ kind, detail: `${topic}: offset ${offset} where ${expected} is due (${key})` });
    }
    expected = offset + 1;
  }
}

function checkAttempt(
  history: History,
  topic: string,
  { id, offset, key }: Stored,
  found: Violation[],
): void {
  const attempt = history.attempt(key);
  const where = `${topic} offset ${offset}: ${key}`;
  if (attempt === undefined) {
    found.push({ kind: "phantom", detail: `${where} was never published` });
    return;
  }
  if (attempt.topic !== topic) {
    found.push({ kind: "wrong_topic", detail: `${where} was published to ${attempt.topic}` });
  }
  if (attempt.outcome === "refused") {
    found.push({ kind: "refused_but_stored", detail: `${where} was refused` });
  }
  const otherId = attempt.ackId !== null && attempt.ackId !== id;
  const otherOffset = attempt.ackOffset !== null && attempt.ackOffset !== offset;
  if (otherId || otherOffset) {
    const said = `id ${attempt.ackId ?? "-"} offset ${attempt.ackOffset ?? "-"}`;
    found.push({ kind: "ack_mismatch", detail: `${where} has id ${id}, acknowledged as ${said}` });
  }
}

/** Checks that each batch is stored completely or not at all. */
function checkBatches(history: History, storedKeys: ReadonlySet<string>, found: Violation[]): void {
  const batches = new Map<string, { stored: number; all: number }>();
  for (const { batch, key } of history.attempts()) {
    if (batch === null) continue;
    const counts = batches.getOrInsert(batch, { stored: 0, all: 0 });
    counts.all += 1;
    if (storedKeys.has(key)) counts.stored += 1;
  }
  for (const [batch, { stored, all }] of batches) {
    if (stored !== 0 && stored !== all) {
      found.push({ kind: "torn_batch", detail: `${batch}: ${stored} of ${all} messages are stored` });
    }
  }
}

/**
 * Checks a node's store. Every acknowledged message is stored once, with the acknowledged id and offset. Offsets are contiguous
 * from 0, no unpublished or refused message is stored, and each publisher's messages are in order.
 */
export function checkStore(history: History, topics: StoredTopics): Violation[] {
  const found: Violation[] = [];
  const keys = new Set<string>();
  const ids = new Set<string>();
  for (const [topic, stored] of topics) {
    checkOffsets(topic, stored, found);
    const order = new PublisherOrder(history);
    for (const record of stored) {
      const repeats = keys.has(record.key) || ids.has(record.id);
      if (repeats) found.push({ kind: "doubled", detail: `${topic} offset ${record.offset}: ${record.key}` });
      keys.add(record.key);
      ids.add(record.id);
      checkAttempt(history, topic, record, found);
      if (!repeats && !order.rises(record.key)) {
        found.push({
          kind: "reordered",
          detail: `${topic}: ${record.key} after a later one of its publisher`,
        });
      }
    }
  }
  for (const { outcome, key, topic, ackOffset } of history.attempts()) {
    if (outcome === "ok" && !keys.has(key)) {
      found.push({ kind: "missing", detail: `${topic}: ${key}, acknowledged as offset ${ackOffset ?? "?"}` });
    }
  }
  checkBatches(history, keys, found);
  return found;
}

/** Finds the duplicate, unknown, missing and reordered ids in a stream. */
function compareIds(name: string, expected: readonly Stored[], seen: readonly Seen[]): Violation[] {
  const found: Violation[] = [];
  const received = new Set<string>();
  const due = new Map(expected.map(({ id }, at) => [id, at] as const));
  let last = -1;
  for (const { id, key } of seen) {
    const at = due.get(id);
    if (received.has(id)) {
      found.push({ kind: "doubled", detail: `${name}: ${key} (id ${id}) came again` });
    } else if (at === undefined) {
      found.push({ kind: "phantom", detail: `${name}: ${key} (id ${id}) is not stored` });
    } else if (at < last) {
      found.push({ kind: "reordered", detail: `${name}: ${key} (id ${id}) came late` });
    } else if (expected[at]?.key !== key) {
      found.push({
        kind: "ack_mismatch",
        detail: `${name}: id ${id} is ${expected[at]?.key}, came as ${key}`,
      });
    }
    received.add(id);
    last = Math.max(last, at ?? -1);
  }
  for (const { id, key } of expected) {
    if (!received.has(id)) found.push({ kind: "missing", detail: `${name}: ${key} (id ${id}) never came` });
  }
  return found;
}

/**
 * Checks a subscriber that resumed from its last event id. It has every stored message of its topics, once and in order,
 * and each publisher's messages are in order across topics.
 */
export function checkStream(
  history: History,
  name: string,
  seen: readonly Seen[],
  topics: StoredTopics,
): Violation[] {
  const found: Violation[] = [];
  const seenByTopic = new Map<string, Seen[]>();
  const order = new PublisherOrder(history);
  const ids = new Set<string>();
  for (const event of seen) {
    seenByTopic.getOrInsert(event.topic, []).push(event);
    // A duplicate is reported by `compareIds` below, and not as a reordering.
    if (!ids.has(event.id) && !order.rises(event.key)) {
      found.push({ kind: "reordered", detail: `${name}: ${event.key} after a later one of its publisher` });
    }
    ids.add(event.id);
  }
  for (const topic of new Set([...topics.keys(), ...seenByTopic.keys()])) {
    const inTopic = `${name}, topic ${topic}`;
    found.push(...compareIds(inTopic, topics.get(topic) ?? [], seenByTopic.get(topic) ?? []));
  }
  return found;
}

/** Checks that a stream that was read live, through the crashes, has the same order as a later replay with the same filter. */
export function checkSameOrder(name: string, live: readonly Seen[], replayed: readonly Seen[]): Violation[] {
  const at = live.findIndex((event, index) => event.id !== replayed[index]?.id);
  if (at < 0 && live.length === replayed.length) return [];
  const place = at < 0 ? live.length : at;
  const detail = `${name}: event ${place} was ${live[place]?.key ?? "none"} live, ${replayed[place]?.key ?? "none"} replayed`;
  return [{ kind: "reordered", detail }];
}

/** Checks that two nodes have the same topics, with the same ids, offsets and messages in the same order. */
export function checkSameStore(name: string, one: StoredTopics, other: StoredTopics): Violation[] {
  const found: Violation[] = [];
  for (const topic of new Set([...one.keys(), ...other.keys()])) {
    const [left, right] = [one.get(topic) ?? [], other.get(topic) ?? []];
    const same = (a: Stored, b: Stored | undefined): boolean =>
      a.id === b?.id && a.offset === b.offset && a.key === b.key;
    const parted = left.findIndex((record, index) => !same(record, right[index]));
    if (parted < 0 && left.length === right.length) continue;
    const at = parted < 0 ? left.length : parted;
    const detail = `${name}, topic ${topic}: record ${at} is ${show(left[at])} and ${show(right[at])}`;
    found.push({ kind: "diverged", detail });
  }
  return found;
}

function show(record: Stored | undefined): string {
  return record === undefined ? "none" : `${record.key} (id ${record.id}, offset ${record.offset})`;
}
