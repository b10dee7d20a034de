/**
 * Encodes and decodes the key-value records in which topics and their related data are saved to disk. Each
 * kind of record is listed with its key and the fields of its value. Brackets mark optional fields.
 *
 * A topic:
 *     t/<id>               flags name createdAtMs nextOffset newestPosition [ageMs] [bytes] [user]
 * A topic that has had a message since cluster version 12:
 *     t/<id>               the same fields, always with `user`, and then writtenAtMs reliablePosition
 * A retained message:
 *     r/<topic id>         qos position offset timestampMs expiresAtMs contentType payload properties
 *                          sessionNumber [user [publisher]]
 * An idempotency key, with the result of the first request that used it:
 *     i/<number>           topicId key digest count firstPosition firstOffset timestampMs [user]
 *     u/<group>/<number>   the same fields, for a key that has a user (since cluster version 8)
 * A topic that was removed for being empty (e/0 stands for all that no longer have their own record):
 *     e/<number>           nextOffset newestPosition name
 *     e/0                  since cluster version 12 also a list of (pattern position)
 *
 * `sessionNumber` is a hash of the client id. Earlier builds stored a session number there, which matches no
 * client. Format version 1, which had no `properties` and no `sessionNumber`, can still be read. A
 * retained message that has a `publisher` always has the field `user`, which may then be empty.
 */

import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import { hashText } from "../hash.ts";
import type { StoredMessage } from "../message.ts";
import { checkedQos } from "../message-codec.ts";
import { readPublisher, writePublisher } from "../publisher-codec.ts";
import {
  isFirstVersion,
  openRecord,
  openUsersRecord,
  RECORD_VERSION,
  RECORD_VERSION_EVICTION,
  RECORD_VERSION_NAMED,
  RECORD_VERSION_PUBLISHER,
  RECORD_VERSION_USERS,
  recordKey,
} from "../records/records.ts";
import { NO_PROPERTIES, type Retention } from "./commands.ts";

/** The stored fields of a topic. Its id is in the record key. */
export interface TopicRecord {
  readonly name: string;
  readonly createdAtMs: number;
  readonly retention: Retention;
  readonly nextOffset: number;
  readonly newestPosition: number;
  readonly isNamed: boolean;
  readonly user: string;
  readonly writtenAtMs: number;
  readonly reliablePosition: number | null;
}

/** The empty retention settings, shared by all topics that have none. */
export const NO_RETENTION: Retention = Object.freeze({});

/** Builds retention settings that omit unset fields, so that equal settings are deeply equal. */
export function retentionOf(ageMs: number | undefined, bytes: number | undefined): Retention {
  if (ageMs === undefined) return bytes === undefined ? NO_RETENTION : Object.freeze({ bytes });
  return Object.freeze(bytes === undefined ? { ageMs } : { ageMs, bytes });
}

const TOPIC_AGE = 1;
const TOPIC_BYTES = 2;
const TOPIC_NAMED = 4;

export function encodeTopic(writer: ByteWriter, topic: TopicRecord): void {
  const { ageMs, bytes } = topic.retention;
  const { reliablePosition } = topic;
  if (reliablePosition !== null) writer.byte(RECORD_VERSION_EVICTION);
  else if (topic.user !== "") writer.byte(RECORD_VERSION_USERS);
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
  if (topic.user !== "" || reliablePosition !== null) writer.text(topic.user);
  if (reliablePosition === null) return;
  writer.varint(topic.writtenAtMs);
  writer.varint(reliablePosition);
}

export function decodeTopic(value: Uint8Array): TopicRecord {
  const version = value[0] ?? 0;
  const hasLastWrite = version >= RECORD_VERSION_EVICTION;
  const reader = hasLastWrite
    ? openRecord(value, RECORD_VERSION_EVICTION)
    : openUsersRecord(value, RECORD_VERSION_NAMED);
  const flags = reader.byte();
  const isNamed =
    version >= RECORD_VERSION_USERS ? (flags & TOPIC_NAMED) !== 0 : version === RECORD_VERSION_NAMED;
  if ((flags & ~(TOPIC_AGE | TOPIC_BYTES)) !== (isNamed ? TOPIC_NAMED : 0))
    throw reader.malformed("unknown flag");
  const name = reader.text();
  const createdAtMs = reader.varint();
  const nextOffset = reader.varint();
  const newestPosition = reader.varint();
  const ageMs = (flags & TOPIC_AGE) !== 0 ? reader.varint() : undefined;
  const bytes = (flags & TOPIC_BYTES) !== 0 ? reader.varint() : undefined;
  const user = hasLastWrite ? reader.sharedText() : readUser(reader, value);
  const writtenAtMs = hasLastWrite ? reader.varint() : 0;
  const reliablePosition = hasLastWrite ? reader.varint() : null;
  reader.end();
  const retention = retentionOf(ageMs, bytes);
  return {
    name,
    createdAtMs,
    retention,
    nextOffset,
    newestPosition,
    isNamed,
    user,
    writtenAtMs,
    reliablePosition,
  };
}

/** The stored fields of a retained message. Its topic's id is in the record key. */
export type RetainedRecord = Omit<StoredMessage, "topic" | "retain"> & { readonly user: string };

export function encodeRetained(writer: ByteWriter, message: RetainedRecord): void {
  const { user, publisher } = message;
  if (publisher !== null) writer.byte(RECORD_VERSION_PUBLISHER);
  else writer.byte(user === "" ? RECORD_VERSION : RECORD_VERSION_USERS);
  writer.byte(message.qos);
  writer.varint(message.position);
  writer.varint(message.offset);
  writer.varint(message.timestampMs);
  writer.varint(message.expiresAtMs);
  writer.text(message.contentType);
  writer.blob(message.payload);
  writer.blob(message.properties);
  writer.varint(message.sessionNumber);
  if (user !== "" || publisher !== null) writer.text(user);
  if (publisher !== null) writePublisher(writer, publisher);
}

/**
 * Decodes the record of a retained message. The payload and properties are views into `value`, not copies.
 */
export function decodeRetained(value: Uint8Array): RetainedRecord {
  const hasPublisher = (value[0] ?? 0) >= RECORD_VERSION_PUBLISHER;
  const reader = hasPublisher ? openRecord(value, RECORD_VERSION_PUBLISHER) : openUsersRecord(value);
  const message = {
    qos: checkedQos(reader, reader.byte()),
    position: reader.varint(),
    offset: reader.varint(),
    timestampMs: reader.varint(),
    expiresAtMs: reader.varint(),
    contentType: reader.sharedText(),
    payload: reader.blob(),
    properties: isFirstVersion(value) ? NO_PROPERTIES : propertiesOf(reader.blob()),
    sessionNumber: isFirstVersion(value) ? 0 : reader.varint(),
    user: hasPublisher ? reader.sharedText() : readUser(reader, value),
    publisher: hasPublisher ? readPublisher(reader) : null,
  };
  reader.end();
  return message;
}

/**
 * Returns the shared `NO_PROPERTIES` constant in place of an empty buffer, because most messages have no
 * properties.
 */
function propertiesOf(blob: Uint8Array): Uint8Array {
  return blob.byteLength === 0 ? NO_PROPERTIES : blob;
}

/** An idempotency key and the result of the first request that used it. */
export interface IdempotencyRecord {
  readonly topicId: number;
  readonly key: string;
  readonly digest: string;
  readonly count: number;
  /**
   * The stream position of the first published message. A delayed publish has no position yet, and stores its
   * due time here.
   */
  readonly firstPosition: number;
  readonly firstOffset: number;
  /**
   * When the first request with this idempotency key was applied, on the cluster's replicated clock. The
   * key's lifetime starts then.
   */
  readonly timestampMs: number;
  readonly user: string;
  /**
   * The result of each publish in a transaction, saved so that a retry gets the same response. For example,
   * "7,42" means that two publishes got the offsets 7 and 42 in their topics. A delayed publish has its due
   * time instead of an offset. A transaction with only one publish uses `firstOffset` instead of this field.
   */
  readonly places: string | undefined;
}

const RECORD_VERSION_PLACES = 8;
/**
 * The number of groups into which users are hashed when their idempotency keys are stored in LMDB. The group
 * is a prefix of the record's key, so changing this number changes the stored format.
 *
 * New records with the same prefix are adjacent, and so share disk pages. If each of many users had its own
 * prefix, a commit would have to write a separate page for nearly every new record.
 */
const USER_GROUPS = 256;

/**
 * Returns the LMDB key under which an idempotency key is stored.
 *
 * With `isGrouped`, a hash of the user's name keeps that user's records close together. When there are too
 * many records, the oldest of one user are deleted, and that then frees whole pages. Scattered deletions
 * would leave the pages partly used, and the file would grow by half.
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
  /** The offset that the removed topic's next message would have had. */
  readonly nextOffset: number;
  /** The stream position of the removed topic's last message. */
  readonly newestPosition: number;
  /** For the topics that no longer have their own record, the newest position by pattern of their names. */
  readonly patterns?: ReadonlyMap<string, number> | undefined;
}

export function encodePastTopic(writer: ByteWriter, past: PastTopic): void {
  writer.byte(past.patterns === undefined ? RECORD_VERSION : RECORD_VERSION_EVICTION);
  writer.varint(past.nextOffset);
  writer.varint(past.newestPosition);
  writer.text(past.name);
  if (past.patterns === undefined) return;
  writer.varint(past.patterns.size);
  for (const [pattern, position] of past.patterns) {
    writer.text(pattern);
    writer.varint(position);
  }
}

export function decodePastTopic(value: Uint8Array): PastTopic {
  const hasPatterns = (value[0] ?? 0) >= RECORD_VERSION_EVICTION;
  const reader = hasPatterns ? openRecord(value, RECORD_VERSION_EVICTION) : openRecord(value);
  const past = { nextOffset: reader.varint(), newestPosition: reader.varint(), name: reader.text() };
  const patterns = hasPatterns && new Map(reader.list(() => [reader.text(), reader.varint()] as const));
  reader.end();
  return patterns ? { ...past, patterns } : past;
}

/**
 * Reads the last field of a state record: the user whose quota the record counts against. Returns "" if the
 * record's format version has no such field.
 */
function readUser(reader: ByteReader, value: Uint8Array): string {
  if (value[0] !== RECORD_VERSION_USERS) return "";
  const user = reader.sharedText();
  if (user === "") throw reader.malformed("no user");
  return user;
}
