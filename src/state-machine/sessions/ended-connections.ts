/**
 * Remembers the client connections that the cluster has recently closed, because their publishes may still be
 * on the way to the Raft log. Such a late publish is still applied, except in two cases that would reorder
 * messages:
 *
 * - The connection's will message has already been published to the same topic.
 * - The client's next connection has already published.
 *
 * From cluster version 12, a connection is forgotten when its process submits `close-session`, which follows the
 * connection's last publish. The client's next connection can wait for that, so that the second case does not arise
 * (protocols/mqtt/handover.ts).
 *
 * The state record is the first of these, or from cluster version 12 the second:
 *
 *     l/<session>/<epoch>   session epoch clientId dueMs willTopic [publisher]
 *     l/<session>/<epoch>   session epoch clientId dueMs willTopic node incarnation hasPublisher [publisher]
 */

import { DueTimes } from "../due-times.ts";
import type { SessionOwner } from "../effects.ts";
import { COSTS, publisherCost, textCost } from "../footprint.ts";
import type { Publisher } from "../publisher.ts";
import { readPublisher, writePublisher } from "../publisher-codec.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import {
  corruptStateError,
  openRecord,
  RECORD_VERSION,
  RECORD_VERSION_PUBLISHER,
  type StateRecord,
} from "../records/records.ts";

export const ENDED_CONNECTIONS_PREFIX = "l/";
/** The format version of a record that names the connection's process. Added in cluster version 12. */
const RECORD_VERSION_OWNER = 12;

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
  /** The process that had the connection, or null before cluster version 12. */
  readonly owner: SessionOwner | null;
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

  displaced(
    { number, epoch, clientId }: Connection,
    owner: SessionOwner | null,
    publisher: Publisher | null,
    nowMs: number,
  ): void {
    const key = keyOf(number, epoch);
    if (this.#byKey.has(key)) return;
    const oldest = this.#byClient.get(clientId)?.at(-CONNECTIONS_PER_CLIENT_MAX);
    if (oldest !== undefined) this.#remove(oldest);
    this.#add({ number, epoch, clientId, dueMs: nowMs + REMEMBERED_MS, willTopic: "", publisher, owner });
    this.#changed.add(key);
  }

  /** Forgets a connection whose process has closed it, and so has submitted all its publishes. */
  closed(session: number, epoch: number): void {
    const ended = this.#byKey.get(keyOf(session, epoch));
    if (ended?.owner) this.#remove(ended);
  }

  /** Returns the processes that may still submit publishes from the client's connections before `connection`. */
  ownersBefore(connection: Connection): readonly SessionOwner[] {
    const all = this.#byClient.get(connection.clientId) ?? [];
    return all.flatMap((ended) => (compare(ended, connection) < 0 ? (ended.owner ?? []) : []));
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
    const version = value[0] ?? 0;
    const hasOwner = version > RECORD_VERSION_PUBLISHER;
    const reader = openRecord(
      value,
      version < RECORD_VERSION_PUBLISHER ? RECORD_VERSION : RECORD_VERSION_OWNER,
    );
    const number = reader.varint();
    const epoch = reader.varint();
    const ended = {
      number,
      epoch,
      clientId: reader.text(),
      dueMs: reader.varint(),
      willTopic: reader.text(),
      owner: hasOwner ? { node: reader.text(), incarnation: reader.varint() } : null,
      publisher: (hasOwner ? reader.byte() === 1 : version === RECORD_VERSION_PUBLISHER)
        ? readPublisher(reader)
        : null,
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

function costOf({ clientId, willTopic, publisher, owner }: Ended): number {
  const texts = textCost(clientId) + textCost(willTopic) + textCost(owner?.node ?? "");
  return COSTS.endedConnection + texts + publisherCost(publisher);
}

function write(
  out: RecordBatch,
  { number, epoch, clientId, dueMs, willTopic, publisher, owner }: Ended,
): void {
  const { writer } = out;
  if (owner !== null) writer.byte(RECORD_VERSION_OWNER);
  else writer.byte(publisher === null ? RECORD_VERSION : RECORD_VERSION_PUBLISHER);
  writer.varint(number);
  writer.varint(epoch);
  writer.text(clientId);
  writer.varint(dueMs);
  writer.text(willTopic);
  if (owner !== null) {
    writer.text(owner.node);
    writer.varint(owner.incarnation);
    writer.byte(publisher === null ? 0 : 1);
  }
  if (publisher !== null) writePublisher(writer, publisher);
  out.put(keyOf(number, epoch));
}
