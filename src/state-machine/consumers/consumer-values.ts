/**
 * Encodes a consumer's settings (`ConsumerSettings`) and a job's reference to its message (`JobSource`). The
 * Raft log and the saved state use the same encoding. Each row lists the fields of one item in order. `[x]`
 * is optional, and `count x...` is a list preceded by its length.
 *
 *     settings   count filter... user flags maxOpen ackWaitMs maxAttempts count backoffMs... destination
 *                [count worker...] [giveUpMs]
 *     job        position topicId lane bytes
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { ConsumerSettings, JobSource } from "./commands.ts";

const ORDERED = 1;
/**
 * The flag bit that is set if a consumer's encoded settings list the users who may pull its jobs (`workers`).
 * This flag and the next two were added in format version 7.
 */
const HAS_WORKERS = 2;
const OWN_RETRIES = 4;
const HAS_GIVE_UP = 8;
/** This flag was added in format version 12. */
const DROPS_WHEN_FULL = 16;

export function writeConsumerSettings(writer: ByteWriter, settings: ConsumerSettings): void {
  writer.texts(settings.filters);
  writer.text(settings.user);
  writer.byte(
    (settings.order === "topic" ? ORDERED : 0) |
      (settings.workers === undefined ? 0 : HAS_WORKERS) |
      (settings.hasOwnRetries ? OWN_RETRIES : 0) |
      (settings.giveUpMs === undefined ? 0 : HAS_GIVE_UP) |
      (settings.dropsWhenFull ? DROPS_WHEN_FULL : 0),
  );
  writer.varint(settings.maxOpen);
  writer.varint(settings.ackWaitMs);
  writer.varint(settings.maxAttempts);
  writer.varint(settings.backoffMs.length);
  for (const ms of settings.backoffMs) writer.varint(ms);
  writer.text(settings.destination);
  if (settings.workers !== undefined) writer.texts(settings.workers);
  if (settings.giveUpMs !== undefined) writer.varint(settings.giveUpMs);
}

export function readConsumerSettings(reader: ByteReader): ConsumerSettings {
  const filters = reader.texts();
  const user = reader.text();
  const flags = reader.byte();
  if (flags >= 2 * DROPS_WHEN_FULL) throw reader.malformed("unknown flag");
  return {
    filters,
    user,
    order: (flags & ORDERED) !== 0 ? "topic" : "none",
    maxOpen: reader.varint(),
    ackWaitMs: reader.varint(),
    maxAttempts: reader.varint(),
    backoffMs: reader.list(() => reader.varint()),
    destination: reader.text(),
    ...((flags & HAS_WORKERS) !== 0 && { workers: reader.texts() }),
    ...((flags & OWN_RETRIES) !== 0 && { hasOwnRetries: true as const }),
    ...((flags & HAS_GIVE_UP) !== 0 && { giveUpMs: reader.varint() }),
    ...((flags & DROPS_WHEN_FULL) !== 0 && { dropsWhenFull: true as const }),
  };
}

export function writeJobSource(writer: ByteWriter, { position, topicId, lane, bytes }: JobSource): void {
  writer.varint(position);
  writer.varint(topicId);
  writer.varint(lane);
  writer.varint(bytes);
}

export function readJobSource(reader: ByteReader): JobSource {
  return {
    position: reader.varint(),
    topicId: reader.varint(),
    lane: reader.varint(),
    bytes: reader.varint(),
  };
}
