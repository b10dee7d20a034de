/**
 * Topics as records. Version 1 had no properties and no publishers; it is still read.
 *
 *     t/<id>     flags name createdAtMs nextOffset newestPosition [ageMs] [bytes] [user]
 *     r/<id>     qos position offset timestampMs expiresAtMs contentType payload properties publisher [user]   of topic <id>
 *     i/<number> topicId key digest count firstPosition firstOffset timestampMs [user]
 *     u/<group>/<number>   the same, of a user's key since behaviour 8
 *     e/<number> nextOffset newestPosition name   of a topic that ended; 0 for all that are forgotten
 *
 * The publisher of a retained message is a client (`clientNumberOf`). Earlier builds stored the number of its session, which matches no client.
 */
import type { ByteReader } from "../../base/codec/byte-reader.js";
import type { ByteWriter } from "../../base/codec/byte-writer.js";
import type { StoredMessage } from "../effects.js";
import { hashText } from "../hash.js";
import {
  isFirstVersion,
  openRecord,
  openUsersRecord,
  RECORD_VERSION,
  RECORD_VERSION_NAMED,
  RECORD_VERSION_USERS,
  recordKey,
} from "../records/records.js";
import { NO_PROPERTIES, type Retention } from "./commands.js";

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
  /** `Published.places` of a transaction with several writes, joined by commas. With one write, `firstOffset` has its place. */
  readonly places: string | undefined;
}

const RECORD_VERSION_PLACES = 8;
/** Part of the format. With a group for each user, a checkpoint of a large fleet would rewrite a page for each key. */
const USER_GROUPS = 256;

/**
 * A full table forgets the oldest keys of one user. If their records lay among those of other users, LMDB's pages would be thinned
 * instead of freed, and the file would grow by half.
 */
export function idempotencyRecordKey(
  entry: Readonly<{ number: number; isGrouped: boolean; user: string }>,
): string {
  const key = recordKey("i", entry.number);
  return entry.isGrouped ? `u/${(hashText(entry.user) % USER_GROUPS).toString(16)}${key.slice(1)}` : key;
}

export function encodeIdempotency(writer: ByteWriter, record: IdempotencyRecord): void {
  if (record.places !== undefined) writer.byte(RECORD_VERSION_PLACES);
  else writer.byte(record.user === "" ? RECORD_VERSION : RECORD_VERSION_USERS);
  writer.varint(record.topicId);
  writer.text(record.key);
  writer.text(record.digest);
  writer.varint(record.count);
  writer.varint(record.firstPosition);
  writer.varint(record.firstOffset);
  writer.varint(record.timestampMs);
  if (record.user !== "" || record.places !== undefined) writer.text(record.user);
  if (record.places !== undefined) writer.text(record.places);
}

export function decodeIdempotency(value: Uint8Array): IdempotencyRecord {
  const hasPlaces = (value[0] ?? 0) >= RECORD_VERSION_PLACES;
  const reader = hasPlaces ? openRecord(value, RECORD_VERSION_PLACES) : openUsersRecord(value);
  const record = {
    topicId: reader.varint(),
    key: reader.text(),
    digest: reader.text(),
    count: reader.varint(),
    firstPosition: reader.varint(),
    firstOffset: reader.varint(),
    timestampMs: reader.varint(),
    user: hasPlaces ? reader.sharedText() : readUser(reader, value),
    places: hasPlaces ? reader.text() : undefined,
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

/** The last field of a record that counts to a user. */
function readUser(reader: ByteReader, value: Uint8Array): string {
  if (value[0] !== RECORD_VERSION_USERS) return "";
  const user = reader.sharedText();
  if (user === "") throw reader.malformed("no user");
  return user;
}
