import { DueTimes } from "../due-times.js";
import { COSTS, textCost } from "../footprint.js";
import type { RecordBatch } from "../records/record-batch.js";
import { corrupt, openRecord, RECORD_VERSION, type StateRecord } from "../records/records.js";

export const ENDED_CONNECTIONS_PREFIX = "l/";

/** Longer than a node can hold a publish: it takes them for a few seconds after it is cut off, and each has a deadline. */
const KEPT_MS = 20_000;
/** Two devices with one client id displace each other without end. */
const CONNECTIONS_PER_CLIENT_MAX = 16;

/** Of two connections of a client, the later has the higher session number, or else the higher epoch. */
interface Connection {
  readonly number: number;
  readonly epoch: number;
  readonly clientId: string;
}

interface Ended extends Connection {
  /** When it is forgotten; 0 once it is. */
  dueMs: number;
  /** "" until its will is published. */
  willTopic: string;
}

export class EndedConnections {
  readonly #byKey = new Map<string, Ended>();
  /** Oldest first. */
  readonly #byClient = new Map<string, readonly Ended[]>();
  readonly #due = new DueTimes<Ended>();
  readonly #changed = new Set<string>();
  #memoryBytes = 0;

  /** See footprint.ts. */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  get changedCount(): number {
    return this.#changed.size;
  }

  displaced({ number, epoch, clientId }: Connection, nowMs: number): void {
    const key = keyOf(number, epoch);
    if (this.#byKey.has(key)) return;
    const oldest = this.#byClient.get(clientId)?.at(-CONNECTIONS_PER_CLIENT_MAX);
    if (oldest !== undefined) this.#remove(oldest);
    this.#add({ number, epoch, clientId, dueMs: nowMs + KEPT_MS, willTopic: "" });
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

  /** The ended connection, if it may still publish to the topic. */
  speaker(session: number, epoch: number, topic: string): Connection | undefined {
    const ended = this.#byKey.get(keyOf(session, epoch));
    return ended?.willTopic === topic ? undefined : ended;
  }

  /** The connection publishes, so the client's earlier ones have to be silent. */
  spoke(connection: Connection): void {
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

  /** Throws `FatalError` `store_corrupt` or `store_version`. */
  load({ key, value }: StateRecord): void {
    const reader = openRecord(value);
    const number = reader.varint();
    const epoch = reader.varint();
    const ended = {
      number,
      epoch,
      clientId: reader.text(),
      dueMs: reader.varint(),
      willTopic: reader.text(),
    };
    reader.end();
    if (key !== keyOf(number, epoch)) throw corrupt(`unknown key ${JSON.stringify(key)}`);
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

function costOf({ clientId, willTopic }: Ended): number {
  return COSTS.endedConnection + textCost(clientId) + textCost(willTopic);
}

function write(out: RecordBatch, { number, epoch, clientId, dueMs, willTopic }: Ended): void {
  const { writer } = out;
  writer.byte(RECORD_VERSION);
  writer.varint(number);
  writer.varint(epoch);
  writer.text(clientId);
  writer.varint(dueMs);
  writer.text(willTopic);
  out.put(keyOf(number, epoch));
}
