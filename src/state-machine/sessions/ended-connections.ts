/**
 * Remembers the client connections that the cluster has recently closed, because their publishes may still be
 * on the way to the Raft log. Such a late publish is still applied, except in two cases that would reorder
 * messages:
 *
 * - The connection's will message has already been published to the same topic.
 * - The client's next connection has already published.
 *
 * Added in cluster version 7. The state record is:
 *
 *     l/<session>/<epoch>   session epoch clientId dueMs willTopic [publisher]
 */

import { DueTimes } from "../due-times.js";
import { COSTS, publisherCost, textCost } from "../footprint.js";
import type { Publisher } from "../publisher.js";
import { readPublisher, writePublisher } from "../publisher-codec.js";
import type { RecordBatch } from "../records/record-batch.js";
import {
  corruptStateError,
  openRecord,
  RECORD_VERSION,
  RECORD_VERSION_PUBLISHER,
  type StateRecord,
} from "../records/records.js";

export const ENDED_CONNECTIONS_PREFIX = "l/";

/**
 * How long a closed connection is remembered, so that its last publishes can still be applied if they reach
 * the Raft log late. None can arrive later than this: a partitioned node stops accepting publishes within
 * seconds, and each accepted publish has a deadline.
 */
const REMEMBERED_MS = 20_000;
/**
 * The maximum number of closed connections remembered per client id. Two devices with the same client id keep
 * disconnecting each other, and would otherwise fill memory with closed connections.
 */
const CONNECTIONS_PER_CLIENT_MAX = 16;

/**
 * Identifies one connection of an MQTT client. `number` is the id of its session, and `epoch` counts that
 * session's connections. Both increase over time, so comparing `number` and then `epoch` tells which of two
 * connections is newer.
 */
interface Connection {
  readonly number: number;
  readonly epoch: number;
  readonly clientId: string;
}

interface Ended extends Connection {
  /** When this closed connection is forgotten, on the cluster's replicated clock, or 0 once it has been. */
  dueMs: number;
  /**
   * The topic to which this closed connection's will message was published, or "" if none has been. A late
   * publish from the connection to that topic is rejected, so that it cannot follow the will.
   */
  willTopic: string;
  /** The publisher of the connection's late publishes, or null if it was not recorded. */
  readonly publisher: Publisher | null;
}

export class EndedConnections {
  readonly #byKey = new Map<string, Ended>();
  /** The recently closed connections of each client id, oldest first. */
  readonly #byClient = new Map<string, readonly Ended[]>();
  readonly #due = new DueTimes<Ended>();
  readonly #changed = new Set<string>();
  #memoryBytes = 0;

  /** The estimated memory use of the list of recently closed connections, in bytes. See footprint.ts. */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  get changedCount(): number {
    return this.#changed.size;
  }

  displaced({ number, epoch, clientId }: Connection, publisher: Publisher | null, nowMs: number): void {
    const key = keyOf(number, epoch);
    if (this.#byKey.has(key)) return;
    const oldest = this.#byClient.get(clientId)?.at(-CONNECTIONS_PER_CLIENT_MAX);
    if (oldest !== undefined) this.#remove(oldest);
    this.#add({ number, epoch, clientId, dueMs: nowMs + REMEMBERED_MS, willTopic: "", publisher });
    this.#changed.add(key);
  }

  willPublished({ number, epoch }: Connection, topic: string): void {
    const key = keyOf(number, epoch);
    const ended = this.#byKey.get(key);
    if (ended === undefined) return;
    ended.willTopic = topic;
    this.#memoryBytes += textCost(topic);
    this.#changed.add(key);
  }

  /**
   * Returns the closed connection from which a late publish came, if that publish may still be applied.
   * Returns `undefined` if the connection is no longer remembered, or if its will was already published to
   * `topic`, because the will must come last.
   */
  latePublisher(session: number, epoch: number, topic: string): Connection | undefined {
    const ended = this.#byKey.get(keyOf(session, epoch));
    return ended?.willTopic === topic ? undefined : ended;
  }

  publisherOf(session: number, epoch: number): Publisher | null {
    return this.#byKey.get(keyOf(session, epoch))?.publisher ?? null;
  }

  /**
   * Records that a client has published on `connection`. From now on, publishes that are still in transit
   * from the client's earlier connections are rejected, because they would be stored out of order.
   */
  recordPublish(connection: Connection): void {
    const earlier = this.#byClient.size === 0 ? undefined : this.#byClient.get(connection.clientId);
    if (earlier === undefined) return;
    for (const ended of earlier) if (compare(ended, connection) < 0) this.#remove(ended);
  }

  expire(nowMs: number): void {
    for (let due = this.#due.take(nowMs); due !== undefined; due = this.#due.take(nowMs)) this.#remove(due);
  }

  writeChanges(out: RecordBatch): void {
    for (const key of this.#changed) {
      if (out.isFull) return;
      const ended = this.#byKey.get(key);
      if (ended === undefined) out.remove(key);
      else write(out, ended);
      this.#changed.delete(key);
    }
  }

  writeAll(out: RecordBatch): void {
    for (const ended of this.#byKey.values()) write(out, ended);
  }

  /** Loads the record of a closed connection. Throws `FatalError` `store_corrupt` or `store_version`. */
  load({ key, value }: StateRecord): void {
    const hasPublisher = (value[0] ?? 0) >= RECORD_VERSION_PUBLISHER;
    const reader = openRecord(value, hasPublisher ? RECORD_VERSION_PUBLISHER : RECORD_VERSION);
    const number = reader.varint();
    const epoch = reader.varint();
    const ended = {
      number,
      epoch,
      clientId: reader.text(),
      dueMs: reader.varint(),
      willTopic: reader.text(),
      publisher: hasPublisher ? readPublisher(reader) : null,
    };
    reader.end();
    if (key !== keyOf(number, epoch)) throw corruptStateError(`unknown key ${JSON.stringify(key)}`);
    this.#add(ended);
  }

  #add(ended: Ended): void {
    const { number, epoch, clientId } = ended;
    this.#byKey.set(keyOf(number, epoch), ended);
    this.#byClient.set(clientId, (this.#byClient.get(clientId) ?? []).concat(ended).sort(compare));
    this.#due.changed(ended);
    this.#due.tidy(this.#byKey.values(), this.#byKey.size);
    this.#memoryBytes += costOf(ended);
  }

  #remove(ended: Ended): void {
    const key = keyOf(ended.number, ended.epoch);
    const others = this.#byClient.get(ended.clientId)?.filter((other) => other !== ended) ?? [];
    if (others.length === 0) this.#byClient.delete(ended.clientId);
    else this.#byClient.set(ended.clientId, others);
    this.#byKey.delete(key);
    this.#changed.add(key);
    this.#memoryBytes -= costOf(ended);
    ended.dueMs = 0;
  }
}

function keyOf(session: number, epoch: number): string {
  return `${ENDED_CONNECTIONS_PREFIX}${session}/${epoch}`;
}

function compare(one: Connection, other: Connection): number {
  return one.number - other.number || one.epoch - other.epoch;
}

function costOf({ clientId, willTopic, publisher }: Ended): number {
  return COSTS.endedConnection + textCost(clientId) + textCost(willTopic) + publisherCost(publisher);
}

function write(out: RecordBatch, { number, epoch, clientId, dueMs, willTopic, publisher }: Ended): void {
  const { writer } = out;
  writer.byte(publisher === null ? RECORD_VERSION : RECORD_VERSION_PUBLISHER);
  writer.varint(number);
  writer.varint(epoch);
  writer.text(clientId);
  writer.varint(dueMs);
  writer.text(willTopic);
  if (publisher !== null) writePublisher(writer, publisher);
  out.put(keyOf(number, epoch));
}
