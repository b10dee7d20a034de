/**
 * The list of messages that a session, a shared subscription or a consumer passed without an acknowledgement.
 * Nothing is stored for a successful delivery: a message counts as acknowledged if the cursor has passed it,
 * and this list does not cover it.
 *
 * Commands and state records encode a list in the same way:
 *
 *     drops   count (reason isCertain after length messages atMs [letter])...
 */
import type { ByteReader } from "../base/codec/byte-reader.ts";
import type { ByteWriter } from "../base/codec/byte-writer.ts";
import { limits } from "../base/limits/limits.ts";

/**
 * Why messages were dropped. The order is part of the stored format.
 *
 * - "forgotten": older entries were merged, to keep the list short.
 * - "rejected": the client responded with a failure reason code.
 * - "removed": the node no longer stored the message.
 * - "skipped": a consumer no longer needed the message, for example because it had expired.
 * - "discarded": an operator discarded a consumer's job.
 * - "unconfirmed": a bridge sent the message at QoS 0.
 */
export const DROP_REASONS = [
  "forgotten",
  "expired",
  "packet_too_large",
  "not_authorized",
  "rejected",
  "removed",
  "backlog_full",
  "session_ended",
  "skipped",
  "discarded",
  "dead_letter",
  "unconfirmed",
] as const;
export type DropReason = (typeof DROP_REASONS)[number];

/** A run of the reader's messages, with positions above `after` and up to `through`. */
export interface Drop {
  readonly after: number;
  readonly through: number;
  readonly reason: DropReason;
  /**
   * Whether every message of the run was dropped without having been delivered. If false, each of them may
   * have arrived, for example on an earlier connection.
   */
  readonly isCertain: boolean;
  /** The number of dropped messages that were counted. Those that retention removed in bulk are not. */
  readonly messages: number;
  /** When the last of them was dropped, in log time. */
  readonly atMs: number;
  /** The position of the dead letter if the reason is "dead_letter", and otherwise 0. */
  readonly letter: number;
}

export const NO_DROPS: readonly Drop[] = Object.freeze([]);

export function dropAt(position: number, reason: DropReason, isCertain: boolean, atMs: number): Drop {
  return { after: position - 1, through: position, reason, isCertain, messages: 1, atMs, letter: 0 };
}

/** Returns the entry for a range of positions in which retention has removed an unknown set of messages. */
export function gapBetween(after: number, through: number, atMs: number): Drop {
  return { after, through, reason: "removed", isCertain: false, messages: 0, atMs, letter: 0 };
}

/**
 * Returns a copy of the list with `drop` at its end, and at most `max` entries.
 *
 * A run that has grown replaces its earlier entry, so adding the same drop twice does no harm. The oldest
 * entries are merged instead of deleted, or their messages would look acknowledged.
 */
export function withDrop(drops: readonly Drop[], drop: Drop, max: number = limits.dropsMax): readonly Drop[] {
  const all = [...drops.filter((known) => !isContinuedBy(known, drop)), drop];
  if (all.length <= max) return all;
  const oldest = all.splice(0, all.length - max + 1);
  return [oldest.reduce(merged), ...all];
}

function isContinuedBy(known: Drop, drop: Drop): boolean {
  return (
    known.after === drop.after &&
    known.through <= drop.through &&
    known.reason === drop.reason &&
    known.isCertain === drop.isCertain
  );
}

function merged(older: Drop, newer: Drop): Drop {
  return {
    after: Math.min(older.after, newer.after),
    through: Math.max(older.through, newer.through),
    reason: "forgotten",
    isCertain: false,
    messages: older.messages + newer.messages,
    atMs: newer.atMs,
    letter: 0,
  };
}

/** Returns the entry that says most about the message at `position`, or `undefined` if none covers it. */
export function findDrop(drops: readonly Drop[], position: number): Drop | undefined {
  const covering = drops.filter(({ after, through }) => after < position && position <= through);
  return covering.find(({ isCertain }) => isCertain) ?? covering.at(-1);
}

export function writeDrops(writer: ByteWriter, drops: readonly Drop[]): void {
  writer.varint(drops.length);
  for (const { after, through, reason, isCertain, messages, atMs, letter } of drops) {
    writer.byte(DROP_REASONS.indexOf(reason));
    writer.byte(Number(isCertain));
    writer.varint(after);
    writer.varint(through - after);
    writer.varint(messages);
    writer.varint(atMs);
    if (reason === "dead_letter") writer.varint(letter);
  }
}

export function readDrops(reader: ByteReader): readonly Drop[] {
  const drops = reader.list(readDrop);
  return drops.length === 0 ? NO_DROPS : drops;
}

function readDrop(reader: ByteReader): Drop {
  const reason = reader.oneOf(DROP_REASONS);
  const isCertain = reader.flag();
  const after = reader.varint();
  const through = after + reader.varint();
  if (!Number.isSafeInteger(through)) throw reader.malformed("no position");
  const messages = reader.varint();
  const atMs = reader.varint();
  const letter = reason === "dead_letter" ? reader.varint() : 0;
  return { after, through, reason, isCertain, messages, atMs, letter };
}
