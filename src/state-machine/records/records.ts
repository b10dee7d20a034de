/**
 * Defines how the replicated state is saved as key-value records. To stay short, keys use numeric ids; a
 * topic's name, for example, is in the value.
 *
 * Each value starts with a format version, so that records from several releases can coexist. Version 1,
 * which had no sessions, can still be read. A record is written in its newest version up to cluster version 11,
 * or in version 12 if it needs that. Some versions also say which optional fields a record has, and its contents
 * then choose among those. Either way, equal states always have equal bytes.
 *
 * Each feature documents its own records. The record with the key `m` holds the global values of `Meta` in
 * this order. Older versions lack the fields in brackets:
 *
 *     m          appliedIndex timeMs nextPosition nextTopicId nextIdempotencyNumber streamTag
 *                nextSessionNumber nextSource [count [former tag, through]...] [clusterVersion] [lagMs]
 */

import { DAMAGE_REMEDY } from "../../../common/errors.ts";
import { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import { FatalError } from "../../base/errors.ts";
import { FIRST_CLUSTER_VERSION } from "../cluster-version.ts";

/** One key-value record of the stored state. It has the same shape as the state store's entries. */
export interface StateRecord {
  readonly key: string;
  readonly value: Uint8Array;
}

/** The format version of the kinds of record that have not changed since the first release. */
export const RECORD_VERSION = 2;
/**
 * The format version of a session's delivery progress record if it has a `gone` list. That list holds the
 * retained messages that were replaced or deleted while they were being sent to the client.
 */
export const RECORD_VERSION_GONE = 3;
/**
 * The on-disk format version of an MQTT session's delivery state if it lists the unacknowledged messages with
 * their packet identifiers. Added in cluster version 3.
 */
export const RECORD_VERSION_INFLIGHT = 4;
/**
 * The on-disk format version of an MQTT session's records if they contain access control data: the client's
 * identity, or the parts of a topic filter that the client may read. Added in cluster version 4.
 */
export const RECORD_VERSION_ACCESS = 5;
/**
 * The on-disk format version of an MQTT session's delivery state while a new subscription is still receiving
 * the older stored messages that it asked for. Added in cluster version 7.
 */
export const RECORD_VERSION_HISTORY = 7;
/**
 * The record format version for a shared subscription member with a flow control window. Added in cluster
 * version 6.
 */
export const RECORD_VERSION_WINDOW = 6;
/**
 * The format version of the metadata record after a restore from a backup. A restore changes the tag that is
 * part of every event id, and this version adds the list of earlier tags.
 */
const RECORD_VERSION_RENEWED = 3;
/**
 * The format version of the metadata record when it includes the cluster version, as it does from cluster
 * version 2. An older release does not know this format, and so refuses to load the state.
 */
const RECORD_VERSION_CLUSTER_VERSION = 4;
/**
 * The format version of the metadata record if it includes `lagMs`, the amount by which the cluster's
 * replicated clock may be behind real time. Added in cluster version 7.
 */
export const RECORD_VERSION_LAG = 5;
/**
 * A format version that doubles as a flag. Each node has a saved record about its last Raft proposal. The
 * record is written with this version if the proposal missed its deadline, and is otherwise identical. Added
 * in cluster version 7.
 */
export const RECORD_VERSION_LATE = 3;
/**
 * The record format version for a topic that was created explicitly rather than by a publish. From cluster
 * version 2, only topics that a publish created are removed automatically when they become empty.
 */
export const RECORD_VERSION_NAMED = 3;
/**
 * The record format version for a topic, retained message or idempotency key that is charged to a user. Added
 * in cluster version 7.
 */
export const RECORD_VERSION_USERS = 7;
/**
 * The record format version for a consumer whose jobs are stored in separate page records. Added in cluster
 * version 7.
 */
export const RECORD_VERSION_PAGED = 8;
/**
 * The record format version for a retained message or a closed connection that has a publisher. Added in
 * cluster version 10.
 */
export const RECORD_VERSION_PUBLISHER = 10;
/** The format version of every record that has data for traces, such as dropped messages. Added in cluster version 10. */
export const RECORD_VERSION_DROPS = 10;
/** The format version of an ordered shared subscription's settings and messages. Added in cluster version 11. */
export const RECORD_VERSION_ORDER = 11;
/** The start of recording with the fields that cluster version 11 added. */
export const RECORD_VERSION_UNCONFIRMED = 11;
/** The format version of the topic records that have data for eviction. Added in cluster version 12. */
export const RECORD_VERSION_EVICTION = 12;
/** The format version of a shared subscription's records with the fields that cluster version 12 added. */
export const RECORD_VERSION_STORED_GROUP = 12;
/** The version of the records of a shared subscription and its members that have the fields for timeouts. */
export const RECORD_VERSION_TIMEOUT = 13;

export const META_KEY = "m";

/**
 * The key prefixes of numbered records: presences (v), consumers (c), delayed publishes (d), topics (t),
 * removed empty topics (e) and the hashes of their names (f), retained messages (r), idempotency keys (i),
 * sessions (s) and their progress (p), shared subscriptions (g) with their members (m) and backlog chunks
 * (q), retention rules (k), alarms (w), discarded sessions (x) and schemas (z).
 */
export type NumberedKind =
  "v" | "c" | "d" | "t" | "e" | "f" | "r" | "i" | "s" | "p" | "g" | "m" | "q" | "k" | "w" | "x" | "z";

/**
 * The number of base-36 digits in a record key, enough for about 2.8 * 10^12 numbers. The fixed width makes
 * keys sort in numeric order.
 */
const NUMBER_WIDTH = 8;

export function recordKey(kind: NumberedKind, number: number): string {
  return `${kind}/${number.toString(36).padStart(NUMBER_WIDTH, "0")}`;
}

/**
 * Parses the number from a key that `recordKey` built. Throws `FatalError` `store_corrupt` for any other key.
 */
export function recordNumberOf(kind: NumberedKind, key: string): number {
  const number = Number.parseInt(key.slice(2), 36);
  if (!Number.isSafeInteger(number) || key !== recordKey(kind, number))
    throw corruptStateError(`unknown key ${JSON.stringify(key)}`);
  return number;
}

export function corruptStateError(what: string): FatalError {
  return new FatalError("store_corrupt", `the state store is damaged: ${what}; ${DAMAGE_REMEDY}`);
}

/**
 * Checks a record's format version, and returns a reader positioned after it. Throws `FatalError`
 * `store_version` if the version is above `newest`, or `store_corrupt` if it is missing.
 */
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

/** Returns whether a record has format version 1, which predates sessions. */
export function isFirstVersion(value: Uint8Array): boolean {
  return value[0] === 1;
}

/**
 * Checks the format version of a stored record that may name the user who owns it, such as a topic's record.
 * Returns a reader for the bytes after the version. A record with a user has version `RECORD_VERSION_USERS`,
 * and one without may have any version up to `newestWithout`.
 */
export function openUsersRecord(value: Uint8Array, newestWithout = RECORD_VERSION): ByteReader {
  return openRecord(value, (value[0] ?? 0) < RECORD_VERSION_USERS ? newestWithout : RECORD_VERSION_USERS);
}

/**
 * A tag that was part of every event id until the data was restored from an older copy. A restore reuses
 * message positions, so the stream gets a new tag to tell old event ids from new ones.
 */
export interface FormerTag {
  readonly tag: string;
  /**
   * The stream position of the newest message in the backup that was restored. An event id that has the
   * suffix `tag` and a higher position refers to a message published after the backup, which is lost.
   */
  readonly through: number;
}

/**
 * Returns the suffix of the event id for the message at stream position `position`. The suffix changes with
 * each restore from a backup, and a message keeps the one with which it was published.
 */
export function tagAt(
  { streamTag, formerTags }: Pick<Meta, "streamTag" | "formerTags">,
  position: number,
): string {
  return formerTags.find(({ through }) => position <= through)?.tag ?? streamTag;
}

/**
 * The maximum number of earlier event id suffixes to remember. Each restore from a backup adds one, and the
 * oldest is dropped first.
 */
export const FORMER_TAGS_MAX = 64;
/** The same limit from cluster version 9, in which a power cut can add a suffix too. */
export const MORE_FORMER_TAGS_MAX = 1_024;

/**
 * The state machine's global values, such as the applied log index, the clock and the next ids to allocate.
 * They are stored in one record under `META_KEY`.
 */
export interface Meta {
  readonly appliedIndex: number;
  readonly timeMs: number;
  readonly nextPosition: number;
  readonly nextTopicId: number;
  readonly nextIdempotencyNumber: number;
  /**
   * The random suffix of this cluster's event ids, which tells them apart from ids of another cluster or from
   * before a restore. It is "" until the first leader has chosen it.
   */
  readonly streamTag: string;
  readonly nextSessionNumber: number;
  readonly nextSource: number;
  /**
   * The suffixes that event ids had earlier, oldest first. Each restore from a backup starts a new suffix,
   * and the old ones are kept so that clients can still resume from old event ids.
   */
  readonly formerTags: readonly FormerTag[];
  readonly clusterVersion: number;
  readonly lagMs: number;
}

export function encodeMeta(writer: ByteWriter, meta: Meta): void {
  const { formerTags, clusterVersion, lagMs } = meta;
  writer.byte(RECORD_VERSION_LAG);
  writer.varint(meta.appliedIndex);
  writer.varint(meta.timeMs);
  writer.varint(meta.nextPosition);
  writer.varint(meta.nextTopicId);
  writer.varint(meta.nextIdempotencyNumber);
  writer.text(meta.streamTag);
  writer.varint(meta.nextSessionNumber);
  writer.varint(meta.nextSource);
  writer.varint(formerTags.length);
  for (const { tag, through } of formerTags) {
    writer.text(tag);
    writer.varint(through);
  }
  writer.varint(clusterVersion);
  writer.varint(lagMs);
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
    clusterVersion: version >= RECORD_VERSION_CLUSTER_VERSION ? reader.varint() : FIRST_CLUSTER_VERSION,
    lagMs: version === RECORD_VERSION_LAG ? reader.varint() : 0,
  };
  reader.end();
  return meta;
}

function decodeFormerTags(reader: ByteReader, version: number): readonly FormerTag[] {
  const count = reader.varint();
  const isMissing = count === 0 && version === RECORD_VERSION_RENEWED;
  if (isMissing || count > MORE_FORMER_TAGS_MAX) throw reader.malformed("bad count");
  return Array.from({ length: count }, () => ({ tag: reader.text(), through: reader.varint() }));
}
