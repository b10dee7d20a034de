/**
 * Encodes the commands for delayed publishes, for the Raft log. Each row lists the fields that follow a
 * command's type code. `[x]` is optional, and `count x...` is a list preceded by its length.
 *
 *     delay     key delayMs atMs expiry clientId [0x60 schedule] publish
 *     cancel    topic key [user]
 *     recur     count (number dueMs nextMs)..., or 0 delaysThroughMs count (number dueMs nextMs lastMs)...
 *     schedule  startMs everyMs, or startMs 0 cron zone
 *
 * - `expiry` is the message expiry in seconds plus 1, or 0 for never.
 * - `publish` is a complete publish command, with its own type code. Its topic is never omitted.
 * - `user` is present if the type code has the flag `HAS_USER`.
 * - `schedule` is the part of `delay` that makes it repeat, at a fixed interval or by a cron expression.
 * - `recur` runs the repeating publishes that are due. Its second form also publishes overdue one-time ones.
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { CommandCodec, EnvelopeSoFar } from "../../base/codec/command-codec.ts";
import { PUBLISH_CODEC } from "../topics/codec.ts";
import type { CancelDelayCommand, DelayCommand, Occurrence, RecurCommand, Schedule } from "./commands.ts";

/**
 * The largest valid value of a delayed publish's encoded message expiry. The expiry is a 32-bit number of
 * seconds, and is stored with 1 added so that 0 can mean "never".
 */
const EXPIRY_MAX = 2 ** 32;
/**
 * In an encoded delayed publish, this byte announces that a repeat schedule follows. Without a schedule, the
 * next byte is the type code of a publish command, so the decoder can tell the two cases apart.
 */
const HAS_SCHEDULE = 0x60;
/** A flag in the type code of a cancellation. Added in cluster version 12. */
const HAS_USER = 0x04;

export const DELAY_CODEC: CommandCodec<DelayCommand> = {
  code: [0x28],
  write: encodeDelay,
  read: decodeDelay,
};

export const CANCEL_DELAY_CODEC: CommandCodec<CancelDelayCommand> = {
  code: [0x30],
  flagBits: HAS_USER,
  write(writer, { topic, key, user }) {
    if (user !== undefined) writer.addFlags(HAS_USER);
    writer.text(topic);
    writer.text(key);
    if (user !== undefined) writer.text(user);
  },
  read: (reader, first) => ({
    kind: "cancel-delay",
    topic: reader.sharedText(),
    key: reader.text(),
    ...((first & HAS_USER) !== 0 && { user: reader.sharedText() }),
  }),
};

export const RECUR_CODEC: CommandCodec<RecurCommand> = {
  code: [0x60, 1],
  write(writer, { occurrences, delaysThroughMs }) {
    if (delaysThroughMs !== undefined) {
      writer.varint(0);
      writer.varint(delaysThroughMs);
    }
    writer.varint(occurrences.length);
    for (const { number, dueMs, nextMs, lastMs = 0 } of occurrences) {
      writer.varint(number);
      writer.varint(dueMs);
      writer.varint(nextMs);
      if (delaysThroughMs !== undefined) writer.varint(lastMs);
    }
  },
  read(reader) {
    const occurrences = reader.list(() => readOccurrence(reader));
    if (occurrences.length > 0) return { kind: "recur", occurrences };
    return {
      kind: "recur",
      delaysThroughMs: reader.varint(),
      occurrences: reader.list(() => {
        const occurrence = readOccurrence(reader);
        const lastMs = reader.varint();
        return lastMs === 0 ? occurrence : { ...occurrence, lastMs };
      }),
    };
  },
};

function readOccurrence(reader: ByteReader): Occurrence {
  return { number: reader.varint(), dueMs: reader.varint(), nextMs: reader.varint() };
}

export function writeSchedule(writer: ByteWriter, schedule: Schedule): void {
  writer.varint(schedule.startMs);
  if ("cron" in schedule) {
    writer.varint(0);
    writer.text(schedule.cron);
    writer.text(schedule.zone);
  } else writer.varint(schedule.everyMs);
}

export function readSchedule(reader: ByteReader): Schedule {
  const startMs = reader.varint();
  const everyMs = reader.varint();
  return everyMs === 0
    ? { startMs, cron: reader.sharedText(), zone: reader.sharedText() }
    : { startMs, everyMs };
}

function encodeDelay(writer: ByteWriter, command: DelayCommand, { hasDeadline }: EnvelopeSoFar): void {
  writer.text(command.key);
  writer.varint(command.delayMs);
  writer.varint(command.atMs);
  writer.varint(command.expirySeconds === null ? 0 : command.expirySeconds + 1);
  writer.text(command.clientId);
  if (command.schedule !== undefined) {
    writer.byte(HAS_SCHEDULE);
    writeSchedule(writer, command.schedule);
  }
  // Build a plain publish object, so that the publish codec sees only one object shape and V8 keeps it
  // optimized.
  const { topic, messages, autoCreate, idempotency, sessionNumber, epoch, receipt } = command;
  writer.byte(PUBLISH_CODEC.code[0]);
  PUBLISH_CODEC.write(
    writer,
    { kind: "publish", topic, messages, autoCreate, idempotency, sessionNumber, epoch, receipt },
    { lastTopic: null, hasDeadline },
  );
}

function decodeDelay(reader: ByteReader): DelayCommand {
  const key = reader.text();
  const delayMs = reader.varint();
  const atMs = reader.varint();
  const expiry = reader.varint();
  if (expiry > EXPIRY_MAX) throw reader.malformed("number out of range");
  const expirySeconds = expiry === 0 ? null : expiry - 1;
  const clientId = reader.sharedText();
  const next = reader.byte();
  const schedule = next === HAS_SCHEDULE ? readSchedule(reader) : undefined;
  const flags = schedule === undefined ? next : reader.byte();
  if ((flags & ~(PUBLISH_CODEC.flagBits ?? 0)) !== PUBLISH_CODEC.code[0])
    throw reader.malformed("a delay without a publish");
  const { topic, messages, autoCreate, idempotency, sessionNumber, epoch, receipt } = PUBLISH_CODEC.read(
    reader,
    flags,
    null,
  );
  return {
    kind: "delay",
    topic,
    messages,
    autoCreate,
    idempotency,
    sessionNumber,
    epoch,
    receipt,
    key,
    delayMs,
    atMs,
    expirySeconds,
    clientId,
    ...(schedule && { schedule }),
  };
}
