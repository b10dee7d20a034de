/**
 * Encodes and decodes the key-value records in which delayed publishes are saved. Added in cluster version 6.
 * Each row shows a key, and then the fields of its value in order. `[x]` is optional, and `count x...` is a
 * list preceded by its length.
 *
 *     d/<number>   dueMs topic key body [schedule [hasOccurred lastDateMs]]
 *     d/0          the number that the next delayed publish gets; missing before the first one
 *
 * `body` holds the publisher's identity (`login`), the publish options and the messages:
 *
 *     body         login clientId session autoCreate expiry count (flags contentType properties payload)...
 *
 * `expiry` is the message expiry in seconds plus 1, or 0 for none. The body stays encoded in memory too,
 * which takes a fraction of the space that objects would.
 */

import type { Identity } from "../../base/access/model.ts";
import { ByteReader } from "../../base/codec/byte-reader.ts";
import { ByteWriter } from "../../base/codec/byte-writer.ts";
import { readIdentity, readTokenId, writeIdentity } from "../access/codec.ts";
import type { OutgoingMessage } from "../message.ts";
import { createMessage } from "../message.ts";
import { flagsOfDelivery, readContent, readDelivery, writeContent } from "../message-codec.ts";
import { openRecord, RECORD_VERSION } from "../records/records.ts";
import { readSchedule, writeSchedule } from "./codec.ts";
import type { DelayCommand, Schedule } from "./commands.ts";

/** The part of a delayed publish that is needed only when it is due. */
export interface DelayBody
  extends Pick<DelayCommand, "clientId" | "sessionNumber" | "autoCreate" | "expirySeconds" | "messages"> {
  readonly identity: Identity;
}

export interface DelayRecord {
  readonly dueMs: number;
  readonly topic: string;
  readonly key: string;
  /** The messages and publisher details, as encoded by `encodeBody`. */
  readonly body: Uint8Array;
  readonly schedule?: Schedule | undefined;
  /**
   * Whether this repeating publish has run at least once. `lastDateMs` is the wall-clock time of its last
   * run, where that is tracked (see `RepeatingPublish`).
   */
  readonly hasOccurred?: boolean;
  readonly lastDateMs?: number;
  /** Whether this is a one-time publish that is due at a date, rather than after a duration. */
  readonly isDated?: boolean;
}

/** The record format version for a delayed publish with a schedule. Added in cluster version 7. */
const RECORD_VERSION_SCHEDULE = 3;
/**
 * The record format version for a schedule that has had its first occurrence. The fields are the same as in
 * `RECORD_VERSION_SCHEDULE`.
 */
const RECORD_VERSION_OCCURRED = 4;
/** The record format version for a one-time publish that is due at a date. Added in cluster version 8. */
const RECORD_VERSION_DATED = 8;
/**
 * The record format version for a schedule that stores the date of its last occurrence. Added in cluster
 * version 9.
 */
const RECORD_VERSION_LAST_DATE = 9;
const scratch = new ByteWriter(16 * 1024);

/**
 * Caches the encoded size of the publisher identity that was measured last. A transaction can contain many
 * delayed publishes from one publisher, and the identity then has to be measured only once.
 */
let measured: { readonly identity: Identity; readonly length: number } | null = null;

/** Encodes the body of a delayed publish into a new buffer. */
export function encodeBody(body: DelayBody): Buffer {
  scratch.rewind(0);
  writeIdentity(scratch, body.identity);
  writeAfterIdentity(body, scratch);
  return scratch.take();
}

/** Returns the number of bytes that `encodeBody` would produce, without copying any payload. */
export function bodyLengthOf(body: DelayBody): number {
  let length = identityLengthOf(body.identity);
  scratch.rewind(0);
  writeAfterIdentity(body, {
    text: (text) => scratch.text(text),
    blob: ({ byteLength }) => {
      scratch.varint(byteLength);
      length += byteLength;
    },
  });
  return length + scratch.length;
}

export function identityLengthOf(identity: Identity): number {
  if (measured?.identity !== identity) {
    scratch.rewind(0);
    writeIdentity(scratch, identity);
    measured = { identity, length: scratch.length };
  }
  return measured.length;
}

function writeAfterIdentity(body: DelayBody, contentWriter: Pick<ByteWriter, "text" | "blob">): void {
  scratch.text(body.clientId);
  scratch.varint(body.sessionNumber);
  scratch.byte(Number(body.autoCreate));
  scratch.varint(body.expirySeconds === null ? 0 : body.expirySeconds + 1);
  scratch.varint(body.messages.length);
  for (const message of body.messages) {
    scratch.byte(flagsOfDelivery(message));
    writeContent(contentWriter, message);
  }
}

/**
 * Decodes the body of a delayed publish. The messages are views into `bytes`, and their expiry is counted
 * from `nowMs`. Throws `FatalError` `store_corrupt`.
 */
export function decodeBody(bytes: Uint8Array, nowMs: number): DelayBody {
  const reader = new ByteReader(bytes, "store_corrupt");
  const identity = readIdentity(reader);
  const clientId = reader.text();
  const sessionNumber = reader.varint();
  const autoCreate = reader.byte() !== 0;
  const expiry = reader.varint();
  const expirySeconds = expiry === 0 ? null : expiry - 1;
  const expiresAtMs = expirySeconds === null ? 0 : nowMs + expirySeconds * 1000;
  const messages = reader.list(() => readMessage(reader, expiresAtMs));
  if (messages.length === 0) throw reader.malformed("no message");
  reader.end();
  return { identity, clientId, sessionNumber, autoCreate, expirySeconds, messages };
}

/** Returns the publisher's identity from the start of an encoded body, without decoding the rest. */
export function identityIn(body: Uint8Array): Identity {
  return readIdentity(new ByteReader(body, "store_corrupt"));
}

export function tokenIdIn(body: Uint8Array): string {
  return readTokenId(new ByteReader(body, "store_corrupt"));
}

export function identityLengthIn(body: Uint8Array): number {
  const reader = new ByteReader(body, "store_corrupt");
  readIdentity(reader);
  return body.byteLength - reader.remaining;
}

function readMessage(reader: ByteReader, expiresAtMs: number): OutgoingMessage {
  return createMessage({
    ...readDelivery(reader),
    ...readContent(reader),
    expiresAtMs,
  } satisfies OutgoingMessage);
}

export function encodeDelay(writer: ByteWriter, record: DelayRecord): void {
  const { dueMs, topic, key, body, schedule, hasOccurred, lastDateMs = 0 } = record;
  if (schedule === undefined) writer.byte(record.isDated ? RECORD_VERSION_DATED : RECORD_VERSION);
  else writer.byte(RECORD_VERSION_LAST_DATE);
  writer.varint(dueMs);
  writer.text(topic);
  writer.text(key);
  writer.blob(body);
  if (schedule === undefined) return;
  writeSchedule(writer, schedule);
  writer.byte(hasOccurred ? 1 : 0);
  writer.varint(lastDateMs);
}

/** Decodes the record of a delayed publish. The returned `body` is a view into `value`, not a copy. */
export function decodeDelay(value: Uint8Array): DelayRecord {
  const [version = 0] = value;
  const isDated = version === RECORD_VERSION_DATED;
  const hasLastDate = version === RECORD_VERSION_LAST_DATE;
  const reader = openRecord(
    value,
    version < RECORD_VERSION_DATED ? RECORD_VERSION_OCCURRED : RECORD_VERSION_LAST_DATE,
  );
  const record = {
    dueMs: reader.varint(),
    topic: reader.sharedText(),
    key: reader.text(),
    body: reader.blob(),
    schedule: version >= RECORD_VERSION_SCHEDULE && !isDated ? readSchedule(reader) : undefined,
    hasOccurred: hasLastDate ? reader.flag() : version === RECORD_VERSION_OCCURRED,
    lastDateMs: hasLastDate ? reader.varint() : 0,
    isDated,
  };
  if (record.dueMs === 0) throw reader.malformed("no due time");
  reader.end();
  return record;
}

export function encodeNextNumber(writer: ByteWriter, number: number): void {
  writer.byte(RECORD_VERSION);
  writer.varint(number);
}

export function decodeNextNumber(value: Uint8Array): number {
  const reader = openRecord(value);
  const number = reader.varint();
  reader.end();
  return number;
}
