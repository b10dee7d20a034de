/**
 * Holds the schemas, each with the count and the last of the publishes that it has refused. The record with the
 * number 0 has the revision, and exists once a schema has been set:
 *
 *     z/0        revision
 *     z/NUMBER   filter text refused hasLast [atMs topic reason user clientId bridge]
 *
 * The record of a strict schema has version 13.
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import { specificityOf } from "../../base/topic-names/specificity.ts";
import { TopicTrie } from "../../base/topic-names/topic-trie.ts";
import { STRICT_SCHEMAS_SINCE } from "../cluster-version.ts";
import { textCost } from "../footprint.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import {
  corruptStateError,
  openRecord,
  RECORD_VERSION,
  recordKey,
  recordNumberOf,
  type StateRecord,
} from "../records/records.ts";
import type { TopicSchema } from "./commands.ts";

/** A publish that a schema has refused. The names of its publisher are "" where they are not recorded. */
export interface Refusal {
  readonly atMs: number;
  readonly topic: string;
  readonly reason: string;
  readonly user: string;
  readonly clientId: string;
  readonly bridge: string;
}

export interface StoredSchema extends TopicSchema {
  /**
   * Whether its formats are enforced, and its patterns have JavaScript's meaning. A schema that was set before cluster
   * version 13 is not strict, so that an upgrade refuses no payload that was valid.
   */
  readonly isStrict: boolean;
  /** The number of invalid publishes and will messages since this schema was set. */
  readonly refused: number;
  readonly lastRefusal: Refusal | null;
}

interface Entry extends StoredSchema {
  readonly number: number;
  readonly rank: string;
  refused: number;
  lastRefusal: Refusal | null;
}

const REVISION_NUMBER = 0;
/** The memory of a schema's objects and its last refusal, and that of a compiled schema for each character. */
const FIXED_BYTES = 8 * 1024;
const COMPILED_BYTES_PER_CHARACTER = 24;

/** Returns the estimated memory of a schema. It includes the validator, which each process compiles on first use. */
export function schemaCost({ filter, text }: TopicSchema): number {
  return FIXED_BYTES + 2 * textCost(filter) + textCost(text) + COMPILED_BYTES_PER_CHARACTER * text.length;
}

type Definition = Pick<StoredSchema, "text" | "isStrict">;

export function isSameSchema(one: Definition | undefined, other: Definition | undefined): boolean {
  return one?.text === other?.text && one?.isStrict === other?.isStrict;
}

export class Schemas {
  /** A number that rises with each change of the schemas. It is 0 until the first is set. */
  revision = 0;
  memoryBytes = 0;
  readonly #byFilter = new Map<string, Entry>();
  readonly #trie = new TopicTrie<Entry>();
  /** The schemas that have changed since the last checkpoint, by number. `null` marks a removed one. */
  readonly #changed = new Map<number, Entry | null>();
  #savedRevision = 0;

  get size(): number {
    return this.#byFilter.size;
  }

  get(filter: string): StoredSchema | undefined {
    return this.#byFilter.get(filter);
  }

  /** Returns all schemas, sorted by filter. */
  all(): readonly StoredSchema[] {
    return [...this.#byFilter.values()].sort((one, other) => (one.filter < other.filter ? -1 : 1));
  }

  /** Returns the schema with the most specific filter that matches a topic. */
  of(topic: string): StoredSchema | undefined {
    return this.#entryOf(topic);
  }

  /** Sets a schema. One that is unchanged keeps its count, so that an app may apply its schemas at each start. */
  set({ filter, text, isStrict }: TopicSchema & Definition, takeNumber: () => number): void {
    const known = this.#byFilter.get(filter);
    if (isSameSchema(known, { text, isStrict })) return;
    const number = known?.number ?? takeNumber();
    this.remove(filter);
    this.#changed.set(
      number,
      this.#insert(number, { filter, text, isStrict, refused: 0, lastRefusal: null }),
    );
    this.revision += 1;
  }

  remove(filter: string): void {
    const entry = this.#byFilter.get(filter);
    if (entry === undefined) return;
    this.#byFilter.delete(filter);
    this.#trie.remove(filter, entry);
    this.memoryBytes -= schemaCost(entry);
    this.#changed.set(entry.number, null);
    this.revision += 1;
  }

  /** Counts a refusal for the schema of its topic. */
  noteRefusal(refusal: Refusal): void {
    const entry = this.#entryOf(refusal.topic);
    if (entry === undefined) return;
    entry.refused += 1;
    entry.lastRefusal = refusal;
    this.#changed.set(entry.number, entry);
  }

  writeChanges(out: RecordBatch): void {
    if (this.#savedRevision !== this.revision) this.#writeRevision(out);
    this.#savedRevision = this.revision;
    for (const [number, entry] of this.#changed) {
      if (entry === null) out.remove(recordKey("z", number));
      else writeEntry(out, entry);
    }
    this.#changed.clear();
  }

  writeAll(out: RecordBatch): void {
    if (this.revision > 0) this.#writeRevision(out);
    for (const entry of this.#byFilter.values()) writeEntry(out, entry);
  }

  /** Loads a record of the schemas, or returns false for any other record. See `Loader.take`. */
  take({ key, value }: StateRecord): boolean {
    if (!key.startsWith("z/")) return false;
    const number = recordNumberOf("z", key);
    const reader = openRecord(value, STRICT_SCHEMAS_SINCE);
    if (number === REVISION_NUMBER) {
      this.revision = reader.varint();
      this.#savedRevision = this.revision;
    } else {
      const schema = readSchema(reader, value[0] === STRICT_SCHEMAS_SINCE);
      if (this.#byFilter.has(schema.filter)) throw corruptStateError("two schemas have the same filter");
      this.#insert(number, schema);
    }
    reader.end();
    return true;
  }

  #entryOf(topic: string): Entry | undefined {
    let best: Entry | undefined;
    for (const entry of this.#trie.match(topic))
      if (best === undefined || entry.rank < best.rank) best = entry;
    return best;
  }

  #insert(number: number, schema: StoredSchema): Entry {
    const entry = { ...schema, number, rank: specificityOf(schema.filter) };
    this.#byFilter.set(entry.filter, entry);
    this.#trie.add(entry.filter, entry);
    this.memoryBytes += schemaCost(entry);
    return entry;
  }

  #writeRevision(out: RecordBatch): void {
    out.writer.byte(RECORD_VERSION);
    out.writer.varint(this.revision);
    out.put(recordKey("z", REVISION_NUMBER));
  }
}

function writeEntry(out: RecordBatch, entry: Entry): void {
  const { number, filter, text, isStrict, refused, lastRefusal } = entry;
  const { writer } = out;
  writer.byte(isStrict ? STRICT_SCHEMAS_SINCE : RECORD_VERSION);
  writer.text(filter);
  writer.text(text);
  writer.varint(refused);
  writer.byte(Number(lastRefusal !== null));
  if (lastRefusal !== null) {
    const { atMs, topic, reason, user, clientId, bridge } = lastRefusal;
    writer.varint(atMs);
    for (const field of [topic, reason, user, clientId, bridge]) writer.text(field);
  }
  out.put(recordKey("z", number));
}

function readSchema(reader: ByteReader, isStrict: boolean): StoredSchema {
  return {
    isStrict,
    filter: reader.text(),
    text: reader.text(),
    refused: reader.varint(),
    lastRefusal: reader.flag() ? readRefusal(reader) : null,
  };
}

function readRefusal(reader: ByteReader): Refusal {
  return {
    atMs: reader.varint(),
    topic: reader.text(),
    reason: reader.text(),
    user: reader.text(),
    clientId: reader.text(),
    bridge: reader.text(),
  };
}
