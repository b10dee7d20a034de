/**
 * The state as records of an embedded store: short keys by number, names inside the values, a version on each value so
 * that records of several releases may lie side by side.
 *
 *     m          appliedIndex timeMs nextPosition nextTopicId nextIdempotencyNumber streamTag nextSessionNumber nextSource [count [former tag, through]...] [behaviour] [lagMs]
 *
 * Each feature describes its own records. Version 1 had no sessions; it is still read.
 * A record is written in the oldest version that can represent it, so that the same state is always the same bytes.
 */
import { DAMAGE_REMEDY } from "../../../common/errors.js";
import { ByteReader } from "../../base/codec/byte-reader.js";
import type { ByteWriter } from "../../base/codec/byte-writer.js";
import { FatalError } from "../../base/errors.js";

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
/** Version of progress with a pass that has a past, since behaviour 7. */
export const RECORD_VERSION_PAST = 7;
/** Version of a member of a share that has a window, since behaviour 6. */
export const RECORD_VERSION_WINDOW = 6;
/** Version of the first record of a stream that had other tags. */
const RECORD_VERSION_RENEWED = 3;
/** Version of the first record since behaviour 2: releases that do not know it read nothing further. */
const RECORD_VERSION_BEHAVIOUR = 4;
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

/** Kinds of numbered records: topics, retained messages, idempotency keys, sessions, their progress, shares with their members and chunks, ended topics, the hashes of their names, delayed publishes, consumers, presences, retention rules, alarms. */
export type NumberedKind =
  | "v"
  | "c"
  | "d"
  | "t"
  | "e"
  | "f"
  | "r"
  | "i"
  | "s"
  | "p"
  | "g"
  | "m"
  | "q"
  | "k"
  | "w";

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
export function isFirstVersion(value: Uint8Array): boolean {
  return value[0] === 1;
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

/** The tag under which the message at a position was published. */
export function tagAt(
  { streamTag, formerTags }: Pick<Meta, "streamTag" | "formerTags">,
  position: number,
): string {
  return formerTags.find(({ through }) => position <= through)?.tag ?? streamTag;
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
