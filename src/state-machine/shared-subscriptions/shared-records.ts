/**
 * Encodes and decodes the key-value records in which MQTT shared subscriptions are saved. Who is subscribed
 * is saved with the sessions instead. Each row shows a key, and then the fields of its value in order. `[x]`
 * is optional, and `count x...` is a list preceded by its length.
 *
 *     g/<share>               share filter lastGiven nextChunk [[dropped] history [stored]]
 *     g/<share>/m/<session>   [window] [trial] [silentSinceMs] count (flags asOf behind topicId [keyHash])...
 *     g/<share>/q/<chunk>     count (flags positionStep topicId [holder] [keyHash])...
 *
 * - The first record is the subscription itself. `lastGiven` is the session that got the last message.
 *   Format version 10 added `history` (queue-history.ts), and 11 added `dropped` (drop-counts.ts).
 * - An `m` record has one subscriber's unacknowledged messages, and its limit on them (`window`). It exists
 *   only while there is a message or a limit, and has format version 6 only with a limit. A message's stream
 *   position is `asOf - behind`.
 * - A `q` record has part of the queue of unassigned messages. `positionStep` is the distance from the
 *   previous message's position, and `holder` is the session that last had the message.
 * - In an ordered subscription, `m` and `q` records have format version 11, and each message has its `keyHash`.
 *   Such an `m` record always has `window`, plus 1, or 0 for no limit.
 * - Format version 12 is used only where its fields are needed. The first record then has `stored`
 *   (group-record.ts). An `m` record has `window` as in version 11, and `trial`, which is `state sinceMs size`. In
 *   `m` and `q` records, flags mark QoS 0 and the presence of `keyHash`.
 * - Format version 13 extends version 12, also only where needed. An `m` record then has `silentSinceMs`.
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { SharedItem } from "../effects.ts";
import {
  openRecord,
  RECORD_VERSION,
  RECORD_VERSION_ORDER,
  RECORD_VERSION_STORED_GROUP,
  RECORD_VERSION_TIMEOUT,
  RECORD_VERSION_WINDOW,
  recordKey,
  recordNumberOf,
} from "../records/records.ts";

export const SHARED_GROUP_PREFIX = "g/";

const SHARED_GROUP_KEY_LENGTH = recordKey("g", 0).length;

/**
 * A parsed record key, which identifies a shared subscription itself, one of its members, or a chunk of its
 * backlog.
 */
export interface SharedGroupKey {
  readonly share: number;
  readonly part: "share" | "member" | "chunk";
  /**
   * The id at the end of a shared subscription's record key. It is a session id for a subscriber's record, a
   * chunk id for a part of the message queue, and 0 for the subscription's main record.
   */
  readonly number: number;
}

/** A message of a shared subscription that is waiting to be assigned to a subscriber. */
export interface UnassignedMessage {
  readonly position: number;
  readonly topicId: number;
  /** The QoS with which the message was published. The subscriber's granted QoS may lower it. */
  readonly qos: 0 | 1 | 2;
  /**
   * The number of the session that was last assigned the message and did not acknowledge it, or 0 if there is
   * none.
   */
  readonly holder: number;
  /** The hash of the message's key, in an ordered subscription. It is stored, as the topic may be deleted. */
  readonly keyHash?: number;
}

export function memberKey(share: number, session: number): string {
  return `${recordKey("g", share)}/${recordKey("m", session)}`;
}

export function chunkKey(share: number, chunk: number): string {
  return `${recordKey("g", share)}/${recordKey("q", chunk)}`;
}

/**
 * Parses the key of a shared subscription record. Throws `FatalError` `store_corrupt` if the key is
 * malformed.
 */
export function parseSharedGroupKey(key: string): SharedGroupKey {
  const share = recordNumberOf("g", key.slice(0, SHARED_GROUP_KEY_LENGTH));
  if (key.length === SHARED_GROUP_KEY_LENGTH) return { share, part: "share", number: 0 };
  const rest = key.slice(SHARED_GROUP_KEY_LENGTH + 1);
  if (rest.startsWith("m/")) return { share, part: "member", number: recordNumberOf("m", rest) };
  return { share, part: "chunk", number: recordNumberOf("q", rest) };
}

/**
 * A message that a shared subscription has assigned to a subscriber, and that is not fully acknowledged.
 * `messageQos` is the QoS with which it was published, which is needed if it is queued again for another
 * subscriber.
 */
export interface HeldItem extends SharedItem {
  readonly messageQos: 0 | 1 | 2;
}

/**
 * These two return a copy of a message with the given key hash, or without any. They list the fields explicitly,
 * because V8 uses a slow path for an object spread that is followed by more fields.
 */
export function keyedWaiting(
  { position, topicId, qos, holder }: UnassignedMessage,
  keyHash: number | undefined,
): UnassignedMessage {
  return keyHash === undefined
    ? { position, topicId, qos, holder }
    : { position, topicId, qos, holder, keyHash };
}

export function keyedHeld(item: HeldItem, keyHash: number | undefined): HeldItem {
  const { source, topicId, position, asOf, received, again, qos, messageQos } = item;
  return keyHash === undefined
    ? { source, topicId, position, asOf, received, again, qos, messageQos }
    : { source, topicId, position, asOf, received, again, qos, messageQos, keyHash };
}

const QOS_2 = 1;
const MESSAGE_QOS_2 = 2;
const RECEIVED = 4;
const AGAIN = 8;
const HELD_BITS = 0x0f;
const HOLDER = 4;
const WAITING_BITS = MESSAGE_QOS_2 | HOLDER;
const QOS_0 = 0x10;
const MESSAGE_QOS_0 = 0x20;
const KEYED = 0x40;
const VERSION_12_BITS = QOS_0 | MESSAGE_QOS_0 | KEYED;
/** The minimum encoded size of an assigned or waiting message, used to validate counts during decoding. */
const ITEM_BYTES_MIN = 3;

/**
 * Means that a subscriber of a shared subscription has no limit of its own on unacknowledged messages. The
 * broker's limit for every subscriber still applies.
 */
export const NO_WINDOW = Number.POSITIVE_INFINITY;

/** The order is part of the stored format. */
const TRIAL_STATES = ["off", "on", "over"] as const;

/**
 * While a member's trial is "on", it gets only suspects, and up to `size` at a time. A trial is "over" if the
 * member has not responded for too long since `sinceMs`, when the trial began or `size` last grew. The member then
 * gets all messages as usual. See retries.ts.
 */
export interface Trial {
  readonly state: (typeof TRIAL_STATES)[number];
  readonly sinceMs: number;
  readonly size: number;
}

export const NO_TRIAL: Trial = Object.freeze({ state: "off", sinceMs: 0, size: 1 });

export interface MemberRecord {
  readonly window: number;
  readonly trial: Trial;
  readonly silentSinceMs: number;
  readonly items: readonly HeldItem[];
}

function flagOfQos(qos: 0 | 1 | 2, zero: number, two: number): number {
  return qos === 1 ? 0 : qos === 0 ? zero : two;
}

function qosOfFlags(flags: number, zero: number, two: number): 0 | 1 | 2 {
  return (flags & zero) !== 0 ? 0 : (flags & two) !== 0 ? 2 : 1;
}

export function encodeMember(
  writer: ByteWriter,
  { window, trial, silentSinceMs, items }: MemberRecord,
): void {
  const hasSilence = silentSinceMs !== 0 && items.length > 0;
  const isVersion12 = hasSilence || trial !== NO_TRIAL || items.some(({ qos }) => qos === 0);
  if (isVersion12 || items[0]?.keyHash !== undefined) {
    if (hasSilence) writer.byte(RECORD_VERSION_TIMEOUT);
    else writer.byte(isVersion12 ? RECORD_VERSION_STORED_GROUP : RECORD_VERSION_ORDER);
    writer.varint(window === NO_WINDOW ? 0 : window + 1);
  } else {
    writer.byte(window === NO_WINDOW ? RECORD_VERSION : RECORD_VERSION_WINDOW);
    if (window !== NO_WINDOW) writer.varint(window);
  }
  if (isVersion12) {
    writer.byte(TRIAL_STATES.indexOf(trial.state));
    writer.varint(trial.sinceMs);
    writer.varint(trial.size);
  }
  if (hasSilence) writer.varint(silentSinceMs);
  writer.varint(items.length);
  for (const item of items) {
    let flags = flagOfQos(item.qos, QOS_0, QOS_2) | flagOfQos(item.messageQos, MESSAGE_QOS_0, MESSAGE_QOS_2);
    if (item.received) flags |= RECEIVED;
    if (item.again) flags |= AGAIN;
    if (isVersion12 && item.keyHash !== undefined) flags |= KEYED;
    writer.byte(flags);
    writer.varint(item.asOf);
    writer.varint(item.asOf - item.position);
    writer.varint(item.topicId);
    if (item.keyHash !== undefined) writer.varint(item.keyHash);
  }
}

export function decodeMember(value: Uint8Array, source: number): MemberRecord {
  const hasWindow = value[0] === RECORD_VERSION_WINDOW;
  const isOrdered = value[0] === RECORD_VERSION_ORDER;
  const hasSilence = value[0] === RECORD_VERSION_TIMEOUT;
  const isVersion12 = hasSilence || value[0] === RECORD_VERSION_STORED_GROUP;
  const reader = openRecord(value, hasWindow || isOrdered || isVersion12 ? value[0] : RECORD_VERSION);
  let window = hasWindow ? reader.varint() : NO_WINDOW;
  if (isOrdered || isVersion12) window = (reader.varint() || NO_WINDOW) - 1;
  const trial = isVersion12 ? readTrial(reader) : NO_TRIAL;
  const silentSinceMs = hasSilence ? reader.varint() : 0;
  const known = isVersion12 ? HELD_BITS | VERSION_12_BITS : HELD_BITS;
  const items = decodeItems(reader, hasWindow || isVersion12 ? 0 : 1, known, (flags): HeldItem => {
    const asOf = reader.varint();
    const behind = reader.varint();
    if (behind >= asOf) throw reader.malformed("no position");
    const item: HeldItem = {
      source,
      topicId: reader.varint(),
      position: asOf - behind,
      asOf,
      qos: qosOfFlags(flags, QOS_0, QOS_2),
      received: (flags & RECEIVED) !== 0,
      again: (flags & AGAIN) !== 0,
      messageQos: qosOfFlags(flags, MESSAGE_QOS_0, MESSAGE_QOS_2),
    };
    return isOrdered || (flags & KEYED) !== 0 ? keyedHeld(item, reader.varint()) : item;
  });
  return { window, trial, silentSinceMs, items };
}

function readTrial(reader: ByteReader): Trial {
  const trial = { state: reader.oneOf(TRIAL_STATES), sinceMs: reader.varint(), size: reader.varint() };
  return trial.state === "off" ? NO_TRIAL : trial;
}

export function encodeWaiting(writer: ByteWriter, items: readonly UnassignedMessage[]): void {
  const isVersion12 = items.some(({ qos }) => qos === 0);
  if (isVersion12) writer.byte(RECORD_VERSION_STORED_GROUP);
  else writer.byte(items[0]?.keyHash === undefined ? RECORD_VERSION : RECORD_VERSION_ORDER);
  writer.varint(items.length);
  let before = 0;
  for (const { position, topicId, qos, holder, keyHash } of items) {
    const keyed = isVersion12 && keyHash !== undefined ? KEYED : 0;
    writer.byte(flagOfQos(qos, MESSAGE_QOS_0, MESSAGE_QOS_2) | (holder === 0 ? 0 : HOLDER) | keyed);
    writer.varint(position - before);
    writer.varint(topicId);
    if (holder !== 0) writer.varint(holder);
    if (keyHash !== undefined) writer.varint(keyHash);
    before = position;
  }
}

export function decodeWaiting(value: Uint8Array): UnassignedMessage[] {
  let position = 0;
  const isOrdered = value[0] === RECORD_VERSION_ORDER;
  const isVersion12 = value[0] === RECORD_VERSION_STORED_GROUP;
  const reader = openRecord(value, isOrdered || isVersion12 ? value[0] : RECORD_VERSION);
  return decodeItems(
    reader,
    1,
    isVersion12 ? WAITING_BITS | MESSAGE_QOS_0 | KEYED : WAITING_BITS,
    (flags) => {
      const step = reader.varint();
      position += step;
      if (step === 0) throw reader.malformed("a position twice");
      const item: UnassignedMessage = {
        position,
        topicId: reader.varint(),
        qos: qosOfFlags(flags, MESSAGE_QOS_0, MESSAGE_QOS_2),
        holder: (flags & HOLDER) !== 0 ? reader.varint() : 0,
      };
      return isOrdered || (flags & KEYED) !== 0 ? keyedWaiting(item, reader.varint()) : item;
    },
  );
}

function decodeItems<Item>(
  reader: ByteReader,
  countMin: number,
  known: number,
  read: (flags: number) => Item,
): Item[] {
  const count = reader.varint();
  if (count < countMin || count * ITEM_BYTES_MIN > reader.remaining) throw reader.malformed("bad count");
  const items: Item[] = [];
  for (let i = 0; i < count; i += 1) {
    const flags = reader.byte();
    if ((flags & ~known) !== 0) throw reader.malformed("unknown flag");
    items.push(read(flags));
  }
  reader.end();
  return items;
}
