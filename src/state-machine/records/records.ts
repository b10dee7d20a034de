/**
 * The state as records of an embedded store: short keys by number, names inside the values, a version on each value so
 * that records of several releases may lie side by side.
 *
 *     m          appliedIndex timeMs nextPosition nextTopicId nextIdempotencyNumber streamTag nextSessionNumber nextSource [count [former tag, through]...] [behaviour] [lagMs]
 *     t/<id>     flags name createdAtMs nextOffset newestPosition [ageMs] [bytes] [user]
 *     r/<id>     qos position offset timestampMs expiresAtMs contentType payload properties publisher [user]   of topic <id>
 *     i/<number> topicId key digest count firstPosition firstOffset timestampMs [user]
 *     o/<origin> incarnation sequence   version 3 says that this envelope was late
 *     e/<number> nextOffset newestPosition name   of a topic that ended; 0 for all that are forgotten
 *
 * The publisher of a retained message is a client (`clientNumberOf`). Earlier builds stored the number of its session, which matches no client.
 * Sessions and nodes have their records in session-records.ts, shares in shared-records.ts, delayed publishes in delay-records.ts. Version 1 had no sessions, no properties and no publishers; it is still read.
 * A record is written in the oldest version that can represent it, so that the same state is always the same bytes.
 */
import { DAMAGE_REMEDY } from "../../../common/errors.js";
import { ByteReader } from "../../commands/codec/byte-reader.js";
import type { ByteWriter } from "../../commands/codec/byte-writer.js";
import { NO_PROPERTIES, type Retention } from "../../commands/command.js";
import { FatalError } from "../../errors.js";
import type { StoredMessage } from "../effects.js";

/** One record; the same shape as the state store's entries. */
export interface StateRecord {
  readonly key: string;
  readonly value: Uint8Array;
}

/** Version that this code writes. */
export const RECORD_VERSION = 2;
/** Version of progress whose passes have `gone` positions. */
export const RECORD_VERSION_GONE = 3;
/** Version of the progress of a session with an in-flight table, since behaviour 3. */
export const RECORD_VERSION_INFLIGHT = 4;
/** Version of a session with a login, and of progress with narrowed passes, since behaviour 4. */
export const RECORD_VERSION_ACCESS = 5;
/** Version of a member of a share that has a window, since behaviour 6. */
export const RECORD_VERSION_WINDOW = 6;
/** Version of the first record of a stream that had other tags. */
export const RECORD_VERSION_RENEWED = 3;
/** Version of the first record since behaviour 2: releases that do not know it read nothing further. */
export const RECORD_VERSION_BEHAVIOUR = 4;
/** Version of the first record while the log's time lags, since behaviour 7. */
export const RECORD_VERSION_LAG = 5;
/** Version of an origin whose last envelope was late, since behaviour 7. */
export const RECORD_VERSION_LATE = 3;
/** Version of topics that were made by name, which counts since behaviour 2. */
export const RECORD_VERSION_NAMED = 3;
/** Version of a topic, a retained message or an idempotency key that has a user, since behaviour 7. */
export const RECORD_VERSION_USERS = 7;
/** Version of a consumer whose jobs are in pages, since behaviour 7. */
export const RECORD_VERSION_PAGED = 8;

export const META_KEY = "m";

/** Kinds of numbered records: topics, retained messages, idempotency keys, sessions, their progress, shares with their members and chunks, ended topics, delayed publishes, consumers, presences. */
export type NumberedKind = "v" | "c" | "d" | "t" | "e" | "r" | "i" | "s" | "p" | "g" | "m" | "q";

/** Wide enough for 36^8 (about 2.8 * 10^12) numbers, so that keys sort as their numbers do. */
const NUMBER_WIDTH = 8;

export function recordKey(kind: NumberedKind, number: number): string {
  return `${kind}/${number.toString(36).padStart(NUMBER_WIDTH, "0")}`;
}

/** The number in a key that `recordKey` made. Throws `FatalError` `store_corrupt` for any other. */
export function numberOf(kind: NumberedKind, key: string): number {
  const number = Number.parseInt(key.slice(2), 36);
  if (!Number.isSafeInteger(number) || key !== recordKey(kind, number))
    throw corrupt(`unknown key ${JSON.stringify(key)}`);
  return number;
}

export function corrupt(what: string): FatalError {
  return new FatalError("store_corrupt", `the state store is damaged: ${what}; ${DAMAGE_REMEDY}`);
}

/** A reader past the version, `newest` at most. Throws `FatalError` `store_version` for a newer one, `store_corrupt` for none. */
export function openRecord(value: Uint8Array, newest = RECORD_VERSION): ByteReader {
  const reader = new ByteReader(value, "store_corrupt");
  const version = reader.byte();
  if (version > newest) {
    throw new FatalError(
      "store_version",
      `the state store has records of version ${version}, this node reads up to ${newest}: start a newer release`,
    );
  }
  if (version === 0) throw reader.malformed("no version");
  return reader;
}

/** Version 1 predates sessions. */
function isFirstVersion(value: Uint8Array): boolean {
  return value[0] === 1;
}

/** The last field of a record that counts to a user. */
function readUser(reader: ByteReader, value: Uint8Array): string {
  if (value[0] !== RECORD_VERSION_USERS) return "";
  const user = reader.sharedText();
  if (user === "") throw reader.malformed("no user");
  return user;
}

/** Like `openRecord`, for a kind that went from version `newestWithout` straight to `RECORD_VERSION_USERS`. */
export function openUsersRecord(value: Uint8Array, newestWithout = RECORD_VERSION): ByteReader {
  return openRecord(value, (value[0] ?? 0) < RECORD_VERSION_USERS ? newestWithout : RECORD_VERSION_USERS);
}

/** The tag that the stream had before a node started from an older copy of its directory. */
export interface FormerTag {
  readonly tag: string;
  /** The newest position in that copy. Messages above it that were read under this tag are lost. */
  readonly through: number;
}

/** Older tags are forgotten. */
export const FORMER_TAGS_MAX = 64;

/** The state's counters and identity, stored under `META_KEY`. */
export interface Meta {
  readonly appliedIndex: number;
  readonly timeMs: number;
  readonly nextPosition: number;
  readonly nextTopicId: number;
  readonly nextIdempotencyNumber: number;
  /** "" before genesis. */
  readonly streamTag: string;
  readonly nextSessionNumber: number;
  readonly nextSource: number;
  /** Oldest first. */
  readonly formerTags: readonly FormerTag[];
  readonly behaviour: number;
  readonly lagMs?: number | undefined;
}

function metaVersion({ formerTags, behaviour, lagMs = 0 }: Meta): number {
  if (lagMs > 0) return RECORD_VERSION_LAG;
  if (behaviour > 1) return RECORD_VERSION_BEHAVIOUR;
  return formerTags.length === 0 ? RECORD_VERSION : RECORD_VERSION_RENEWED;
}

export function encodeMeta(writer: ByteWriter, meta: Meta): void {
  const { formerTags, behaviour, lagMs = 0 } = meta;
  const version = metaVersion(meta);
  writer.byte(version);
  writer.varint(meta.appliedIndex);
  writer.varint(meta.timeMs);
  writer.varint(meta.nextPosition);
  writer.varint(meta.nextTopicId);
  writer.varint(meta.nextIdempotencyNumber);
  writer.text(meta.streamTag);
  writer.varint(meta.nextSessionNumber);
  writer.varint(meta.nextSource);
  if (version > RECORD_VERSION) writer.varint(formerTags.length);
  for (const { tag, through } of formerTags) {
    writer.text(tag);
    writer.varint(through);
  }
  if (version >= RECORD_VERSION_BEHAVIOUR) writer.varint(behaviour);
  if (version === RECORD_VERSION_LAG) writer.varint(lagMs);
}

export function decodeMeta(value: Uint8Array): Meta {
  const reader = openRecord(value, RECORD_VERSION_LAG);
  const version = value[0] ?? 0;
  const meta = {
    appliedIndex: reader.varint(),
    timeMs: reader.varint(),
    nextPosition: reader.varint(),
    nextTopicId: reader.varint(),
    nextIdempotencyNumber: reader.varint(),
    streamTag: reader.text(),
    nextSessionNumber: isFirstVersion(value) ? 1 : reader.varint(),
    nextSource: isFirstVersion(value) ? 1 : reader.varint(),
    formerTags: version > RECORD_VERSION ? decodeFormerTags(reader, version) : [],
    behaviour: version >= RECORD_VERSION_BEHAVIOUR ? reader.varint() : 1,
    lagMs: version === RECORD_VERSION_LAG ? reader.varint() : undefined,
  };
  reader.end();
  return meta;
}

function decodeFormerTags(reader: ByteReader, version: number): readonly FormerTag[] {
  const count = reader.varint();
  const isMissing = count === 0 && version === RECORD_VERSION_RENEWED;
  if (isMissing || count > FORMER_TAGS_MAX) throw reader.malformed("bad count");
  return Array.from({ length: count }, () => ({ tag: reader.text(), through: reader.varint() }));
}

/** A topic without its id, which is in the key. */
export interface TopicRecord {
  readonly name: string;
  readonly createdAtMs: number;
  readonly retention: Retention;
  readonly nextOffset: number;
  readonly newestPosition: number;
  readonly isNamed: boolean;
  readonly user: string;
}

/** Most topics have no settings and share this. */
export const NO_RETENTION: Retention = Object.freeze({});

/** Without the fields that are not set, so that equal settings are equal objects. */
export function retentionOf(ageMs: number | undefined, bytes: number | undefined): Retention {
  if (ageMs === undefined) return bytes === undefined ? NO_RETENTION : Object.freeze({ bytes });
  return Object.freeze(bytes === undefined ? { ageMs } : { ageMs, bytes });
}

const TOPIC_AGE = 1;
const TOPIC_BYTES = 2;
const TOPIC_NAMED = 4;

export function encodeTopic(writer: ByteWriter, topic: TopicRecord): void {
  const { ageMs, bytes } = topic.retention;
  if (topic.user !== "") writer.byte(RECORD_VERSION_USERS);
  else writer.byte(topic.isNamed ? RECORD_VERSION_NAMED : RECORD_VERSION);
  writer.byte(
    (ageMs === undefined ? 0 : TOPIC_AGE) |
      (bytes === undefined ? 0 : TOPIC_BYTES) |
      (topic.isNamed ? TOPIC_NAMED : 0),
  );
  writer.text(topic.name);
  writer.varint(topic.createdAtMs);
  writer.varint(topic.nextOffset);
  writer.varint(topic.newestPosition);
  if (ageMs !== undefined) writer.varint(ageMs);
  if (bytes !== undefined) writer.varint(bytes);
  if (topic.user !== "") writer.text(topic.user);
}

export function decodeTopic(value: Uint8Array): TopicRecord {
  const reader = openUsersRecord(value, RECORD_VERSION_NAMED);
  const flags = reader.byte();
  const isNamed =
    value[0] === RECORD_VERSION_USERS ? (flags & TOPIC_NAMED) !== 0 : value[0] === RECORD_VERSION_NAMED;
  if ((flags & ~(TOPIC_AGE | TOPIC_BYTES)) !== (isNamed ? TOPIC_NAMED : 0))
    throw reader.malformed("unknown flag");
  const name = reader.text();
  const createdAtMs = reader.varint();
  const nextOffset = reader.varint();
  const newestPosition = reader.varint();
  const ageMs = (flags & TOPIC_AGE) !== 0 ? reader.varint() : undefined;
  const bytes = (flags & TOPIC_BYTES) !== 0 ? reader.varint() : undefined;
  const user = readUser(reader, value);
  reader.end();
  const retention = retentionOf(ageMs, bytes);
  return { name, createdAtMs, retention, nextOffset, newestPosition, isNamed, user };
}

/** A retained message without its topic, whose id is in the key. */
export type RetainedRecord = Omit<StoredMessage, "topic" | "retain"> & { readonly user: string };

export function encodeRetained(writer: ByteWriter, message: RetainedRecord): void {
  writer.byte(message.user === "" ? RECORD_VERSION : RECORD_VERSION_USERS);
  writer.byte(message.qos);
  writer.varint(message.position);
  writer.varint(message.offset);
  writer.varint(message.timestampMs);
  writer.varint(message.expiresAtMs);
  writer.text(message.contentType);
  writer.blob(message.payload);
  writer.blob(message.properties);
  writer.varint(message.publisher);
  if (message.user !== "") writer.text(message.user);
}

/** The payload and the properties are views of `value`. */
export function decodeRetained(value: Uint8Array): RetainedRecord {
  const reader = openUsersRecord(value);
  const qos = reader.byte();
  if (qos !== 0 && qos !== 1 && qos !== 2) throw reader.malformed("no such QoS");
  const message = {
    qos: qos as 0 | 1 | 2,
    position: reader.varint(),
    offset: reader.varint(),
    timestampMs: reader.varint(),
    expiresAtMs: reader.varint(),
    contentType: reader.sharedText(),
    payload: reader.blob(),
    properties: isFirstVersion(value) ? NO_PROPERTIES : propertiesOf(reader.blob()),
    publisher: isFirstVersion(value) ? 0 : reader.varint(),
    user: readUser(reader, value),
  };
  reader.end();
  return message;
}

/** Most messages have no properties and share one constant. */
function propertiesOf(blob: Uint8Array): Uint8Array {
  return blob.byteLength === 0 ? NO_PROPERTIES : blob;
}

/** An idempotency key and the first answer that it got. */
export interface IdempotencyRecord {
  readonly topicId: number;
  readonly key: string;
  readonly digest: string;
  readonly count: number;
  /** A delayed publish has no position yet: this is its due time. */
  readonly firstPosition: number;
  readonly firstOffset: number;
  /** The answer's time, which is also when the key began to age. */
  readonly timestampMs: number;
  readonly user: string;
}

export function encodeIdempotency(writer: ByteWriter, record: IdempotencyRecord): void {
  writer.byte(record.user === "" ? RECORD_VERSION : RECORD_VERSION_USERS);
  writer.varint(record.topicId);
  writer.text(record.key);
  writer.text(record.digest);
  writer.varint(record.count);
  writer.varint(record.firstPosition);
  writer.varint(record.firstOffset);
  writer.varint(record.timestampMs);
  if (record.user !== "") writer.text(record.user);
}

export function decodeIdempotency(value: Uint8Array): IdempotencyRecord {
  const reader = openUsersRecord(value);
  const record = {
    topicId: reader.varint(),
    key: reader.text(),
    digest: reader.text(),
    count: reader.varint(),
    firstPosition: reader.varint(),
    firstOffset: reader.varint(),
    timestampMs: reader.varint(),
    user: readUser(reader, value),
  };
  reader.end();
  return record;
}

export interface PastTopic {
  readonly name: string;
  /** Offset that its next message would have had. */
  readonly nextOffset: number;
  /** Position of its newest message. */
  readonly newestPosition: number;
}

export function encodePast(writer: ByteWriter, past: PastTopic): void {
  writer.byte(RECORD_VERSION);
  writer.varint(past.nextOffset);
  writer.varint(past.newestPosition);
  writer.text(past.name);
}

export function decodePast(value: Uint8Array): PastTopic {
  const reader = openRecord(value);
  const past = { nextOffset: reader.varint(), newestPosition: reader.varint(), name: reader.text() };
  reader.end();
  return past;
}

/** How far an origin's proposals are applied. */
export interface OriginRecord {
  readonly incarnation: number;
  readonly sequence: number;
  /** See `Deadline`. */
  readonly isLate?: true;
}

export function encodeOrigin(writer: ByteWriter, record: OriginRecord): void {
  writer.byte(record.isLate ? RECORD_VERSION_LATE : RECORD_VERSION);
  writer.varint(record.incarnation);
  writer.varint(record.sequence);
}

export function decodeOrigin(value: Uint8Array): OriginRecord {
  const reader = openRecord(value, RECORD_VERSION_LATE);
  const record = { incarnation: reader.varint(), sequence: reader.varint() };
  reader.end();
  return value[0] === RECORD_VERSION_LATE ? { ...record, isLate: true } : record;
}
