/**
 * Encodes and decodes the main record of a shared subscription. shared-records.ts lists its fields. In format
 * version 12 they end with:
 *
 *     stored   isKept count worker... endReason [endedAtMs] dueMs backlog suspects letters
 *
 * The last three are described in stored-backlog.ts, suspects.ts and group-letters.ts. Format version 13 appends:
 *
 *     timeoutMs qos0From skipped
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import { limits } from "../../base/limits/limits.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import {
  openRecord,
  RECORD_VERSION,
  RECORD_VERSION_DROPS,
  RECORD_VERSION_ORDER,
  RECORD_VERSION_STORED_GROUP,
  RECORD_VERSION_TIMEOUT,
  recordKey,
} from "../records/records.ts";
import { readDropCounts, writeDropCounts } from "./drop-counts.ts";
import { readGroupLetters, writeGroupLetters } from "./group-letters.ts";
import { END_REASONS, type SharedGroup } from "./shared-group.ts";
import { chunkKey } from "./shared-records.ts";

const STORED_END_REASONS = ["none", ...END_REASONS] as const;

/** Writes a subscription's changed records. Without `exists`, its main record is removed. */
export function writeGroupChanges(out: RecordBatch, group: SharedGroup, exists: boolean): void {
  group.members.writeChanges(out);
  group.queue.backlog.writeChanges(out, (chunk) => chunkKey(group.number, chunk));
  if (exists) writeMain(out, group);
  else out.remove(recordKey("g", group.number));
}

export function writeGroup(out: RecordBatch, group: SharedGroup): void {
  group.members.writeAll(out);
  group.queue.backlog.writeAll(out, (chunk) => chunkKey(group.number, chunk));
  writeMain(out, group);
}

/** Returns whether a subscription has any of the fields that cluster version 12 added. */
function needsStored({ isKept, ended, dueMs, stored, outcomes }: SharedGroup): boolean {
  const { dead, suspects } = outcomes;
  return isKept || ended !== null || dueMs !== 0 || !stored.isBlank || suspects.size > 0 || dead !== null;
}

function writeMain(out: RecordBatch, group: SharedGroup): void {
  const { writer } = out;
  const { timeoutMs, stored, outcomes } = group;
  const { skipped } = outcomes.dropped;
  const isVersion13 = timeoutMs !== limits.sharedTimeoutMs || stored.qos0From !== 0 || skipped > 0;
  const hasStored = isVersion13 || needsStored(group);
  if (isVersion13) writer.byte(RECORD_VERSION_TIMEOUT);
  else writer.byte(hasStored ? RECORD_VERSION_STORED_GROUP : RECORD_VERSION_ORDER);
  writer.text(group.share);
  writer.text(group.filter);
  writer.varint(group.members.ring.last);
  writer.varint(group.queue.backlog.nextChunk);
  writeDropCounts(writer, group.outcomes.dropped);
  group.outcomes.history.write(writer);
  if (hasStored) writeStored(writer, group);
  if (isVersion13) for (const value of [timeoutMs, stored.qos0From, skipped]) writer.varint(value);
  out.put(recordKey("g", group.number));
}

function writeStored(
  writer: ByteWriter,
  { isKept, workers, ended, dueMs, stored, outcomes }: SharedGroup,
): void {
  writer.byte(Number(isKept));
  writer.varint(workers.length);
  for (const worker of workers) writer.text(worker);
  writer.byte(STORED_END_REASONS.indexOf(ended?.reason ?? "none"));
  if (ended !== null) writer.varint(ended.atMs);
  writer.varint(dueMs);
  stored.write(writer);
  outcomes.suspects.write(writer);
  writeGroupLetters(writer, outcomes.dead);
}

/** Decodes a subscription's main record. `create` builds the empty subscription. */
export function decodeGroup(
  value: Uint8Array,
  create: (share: string, filter: string) => SharedGroup,
): SharedGroup {
  const version = value[0] ?? 0;
  const reader = openRecord(value, version >= RECORD_VERSION_DROPS ? RECORD_VERSION_TIMEOUT : RECORD_VERSION);
  const group = create(reader.text(), reader.text());
  group.members.ring.last = reader.varint();
  group.queue.backlog.nextChunk = reader.varint();
  if (version >= RECORD_VERSION_ORDER) group.outcomes.dropped = readDropCounts(reader);
  if (version >= RECORD_VERSION_DROPS) group.outcomes.history.read(reader);
  if (version >= RECORD_VERSION_STORED_GROUP) readStored(reader, group);
  if (version >= RECORD_VERSION_TIMEOUT) {
    group.timeoutMs = reader.varint();
    group.stored.qos0From = reader.varint();
    const skipped = reader.varint();
    if (skipped > 0) group.outcomes.dropped = { ...group.outcomes.dropped, skipped };
  }
  reader.end();
  return group;
}

function readStored(reader: ByteReader, group: SharedGroup): void {
  group.isKept = reader.flag();
  group.workers = reader.list(() => reader.text());
  const reason = reader.oneOf(STORED_END_REASONS);
  if (reason !== "none") group.ended = { reason, atMs: reader.varint() };
  group.dueMs = reader.varint();
  group.stored.read(reader);
  group.outcomes.suspects.read(reader);
  group.outcomes.setLetters(readGroupLetters(reader));
}
