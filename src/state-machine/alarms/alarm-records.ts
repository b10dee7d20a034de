/**
 * Encodes and decodes the key-value records in which alarms are saved. Each row shows a key, and then the
 * fields of its value in order.
 *
 *     w/0        0 turn uptime                  while there is a rule
 *     w/NUMBER   1 name settings revision isComplete setMs mutedUntilMs
 *                2 rule topic user phase sinceMs heardMs turn value isUnreadable
 *                  and in version 9: hasLateReading [lateReadingMs]
 *                  hasOrder [newestMs hasTimestamps isLate [deviceMs storedMs]]
 *                  hasField [score gapMessages gapSinceMs isGapLong hasPlaceholder]
 *                  and in version 10: takenMs
 *                  or in version 12: hasTaken [takenMs] unusable unit hasFirstMet [takenMs isOwnTime]
 *                3 topic user count [payload]...
 *
 * The leading digit is a byte that follows the format version and says what the record holds:
 *
 * - 0: the clock that alarm timers run on (`Uptime`).
 * - 1: an alarm rule (`AlarmRule`).
 * - 2: the alarm state of one topic under one rule (`Watch`).
 * - 3: alarm notifications that are not published yet (`UnsentAlarms`).
 *
 * Kinds 1 to 3 take their NUMBER from the same counter, so their keys never collide.
 */

import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import { ReadingOrder } from "../../base/readings/reading-order.ts";
import { AlarmRule, PHASES, Watch } from "./alarm-rule.ts";
import { readAlarmSettings, writeAlarmSettings } from "./codec.ts";
import { FieldHistory } from "./field-history.ts";

const ALARM_RECORD_VERSION = 8;
/** The format version of the record of a `Watch` that can have a `ReadingOrder` and a `FieldHistory`. */
const EXTENDED_WATCH_VERSION = 9;
/** The format version of the record of a `Watch` that has the time of its reading. */
const TIMED_WATCH_VERSION = 10;
/** The format version of the record of a `Watch` that has an unusable value, a unit or `firstMet`. */
export const NEWEST_WATCH_VERSION = 12;
export const RECORD_KINDS = ["uptime", "rule", "watch", "unsent"] as const;

/**
 * The queued messages for one topic under `$alarms/`, oldest first. Messages stay queued while the disk is
 * full or the limit on alarms per log entry is reached.
 */
export interface UnsentAlarms {
  readonly number: number;
  readonly topic: string;
  readonly user: string;
  readonly payloads: string[];
}

export type AlarmRecordItem = AlarmRule | Watch | UnsentAlarms;

export function writeKind(
  writer: ByteWriter,
  kind: (typeof RECORD_KINDS)[number],
  version = ALARM_RECORD_VERSION,
): void {
  writer.byte(version);
  writer.byte(RECORD_KINDS.indexOf(kind));
}

/** Returns the format version of a watch, which says which optional fields it has. */
function versionOf({ takenMs, unusable, unit, firstMet }: Watch): number {
  if (unusable !== "" || unit !== "" || firstMet !== null) return NEWEST_WATCH_VERSION;
  return takenMs === null ? EXTENDED_WATCH_VERSION : TIMED_WATCH_VERSION;
}

export function writeStored(writer: ByteWriter, item: AlarmRecordItem): void {
  if (item instanceof Watch) {
    const version = versionOf(item);
    writeKind(writer, "watch", version);
    writer.varint(item.rule.number);
    writer.text(item.topic);
    writer.text(item.user);
    writer.byte(PHASES.indexOf(item.phase));
    writer.varint(item.sinceMs);
    writer.varint(item.heardMs);
    writer.varint(item.turn);
    writer.text(item.value);
    writer.byte(Number(item.isUnreadable));
    writeExtension(writer, item);
    if (version === NEWEST_WATCH_VERSION) writeValueState(writer, item);
    else if (item.takenMs !== null) writer.varint(item.takenMs);
  } else if (item instanceof AlarmRule) {
    writeKind(writer, "rule");
    writer.text(item.name);
    writeAlarmSettings(writer, item.settings);
    writer.varint(item.revision);
    writer.byte(Number(item.isComplete));
    writer.varint(item.setMs);
    writer.varint(item.mutedUntilMs);
  } else {
    writeKind(writer, "unsent");
    writer.text(item.topic);
    writer.text(item.user);
    writer.texts(item.payloads);
  }
}

export function readAlarmRule(number: number, reader: ByteReader): AlarmRule {
  const rule = new AlarmRule(number, reader.text(), readAlarmSettings(reader));
  rule.revision = reader.varint();
  rule.isComplete = reader.flag();
  rule.setMs = reader.varint();
  rule.mutedUntilMs = reader.varint();
  return rule;
}

export interface WatchRecord extends Omit<Watch, "rule" | "previous" | "next" | "isUnconfirmed"> {
  readonly rule: number;
}

export function readWatch(number: number, reader: ByteReader, version: number): WatchRecord {
  const isExtended = version >= EXTENDED_WATCH_VERSION;
  const isNewest = version >= NEWEST_WATCH_VERSION;
  return {
    number,
    rule: reader.varint(),
    topic: reader.text(),
    user: reader.sharedText(),
    phase: reader.oneOf(PHASES),
    sinceMs: reader.varint(),
    heardMs: reader.varint(),
    turn: reader.varint(),
    value: reader.text(),
    isUnreadable: reader.flag(),
    lateReadingMs: isExtended && reader.flag() ? reader.varint() : null,
    order: isExtended && reader.flag() ? readOrder(reader) : null,
    field: isExtended && reader.flag() ? readField(reader) : null,
    takenMs: (isNewest ? reader.flag() : version >= TIMED_WATCH_VERSION) ? reader.varint() : null,
    unusable: isNewest ? reader.text() : "",
    unit: isNewest ? reader.sharedText() : "",
    firstMet: isNewest && reader.flag() ? { takenMs: reader.varint(), isOwnTime: reader.flag() } : null,
  };
}

export function readUnsent(number: number, reader: ByteReader): UnsentAlarms {
  return {
    number,
    topic: reader.text(),
    user: reader.sharedText(),
    payloads: reader.list(() => reader.text()),
  };
}

function writeExtension(writer: ByteWriter, { lateReadingMs, order, field }: Watch): void {
  writer.byte(Number(lateReadingMs !== null));
  if (lateReadingMs !== null) writer.varint(lateReadingMs);
  writer.byte(Number(order !== null));
  if (order !== null) writeOrder(writer, order);
  writer.byte(Number(field !== null));
  if (field !== null) writeField(writer, field);
}

function writeValueState(writer: ByteWriter, { takenMs, unusable, unit, firstMet }: Watch): void {
  writer.byte(Number(takenMs !== null));
  if (takenMs !== null) writer.varint(takenMs);
  writer.text(unusable);
  writer.text(unit);
  writer.byte(Number(firstMet !== null));
  if (firstMet === null) return;
  writer.varint(firstMet.takenMs);
  writer.byte(Number(firstMet.isOwnTime));
}

function writeField(writer: ByteWriter, field: FieldHistory): void {
  writer.varint(field.score);
  writer.varint(field.gapMessages);
  writer.varint(field.gapSinceMs);
  writer.byte(Number(field.isGapLong));
  writer.byte(Number(field.hasPlaceholder));
}

function readField(reader: ByteReader): FieldHistory {
  const field = new FieldHistory();
  field.score = reader.varint();
  field.gapMessages = reader.varint();
  field.gapSinceMs = reader.varint();
  field.isGapLong = reader.flag();
  field.hasPlaceholder = reader.flag();
  return field;
}

function writeOrder(writer: ByteWriter, { newestMs, hasTimestamps, lateSince }: ReadingOrder): void {
  writer.varint(newestMs);
  writer.byte(Number(hasTimestamps));
  writer.byte(Number(lateSince !== null));
  if (lateSince === null) return;
  writer.varint(lateSince.deviceMs);
  writer.varint(lateSince.storedMs);
}

function readOrder(reader: ByteReader): ReadingOrder {
  const order = new ReadingOrder();
  order.newestMs = reader.varint();
  order.hasTimestamps = reader.flag();
  if (reader.flag()) order.lateSince = { deviceMs: reader.varint(), storedMs: reader.varint() };
  return order;
}
