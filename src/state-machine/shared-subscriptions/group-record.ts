/**
 * Encodes and decodes the main record of a shared subscription. shared-records.ts lists its fields. In format
 * version 12 they end with:
 *
 *     stored   isKept count worker... endReason [endedAtMs] dueMs backlog suspects letters
 *
 * The last three are described in stored-backlog.ts, suspects.ts and group-letters.ts.
 */
import type { ByteReader } from "../../base/codec/byte-reader.js";
import type { ByteWriter } from "../../base/codec/byte-writer.js";
import type { RecordBatch } from "../records/record-batch.js";
import {
  openRecord,
  RECORD_VERSION,
  RECORD_VERSION_DROPS,
  RECORD_VERSION_ORDER,
  RECORD_VERSION_STORED_GROUP,
  recordKey,
} from "../records/records.js";
import { NOTHING_DROPPED, readDropCounts, writeDropCounts } from "./drop-counts.js";
import { readGroupLetters, writeGroupLetters } from "./group-letters.js";
import { END_REASONS, type SharedGroup } from "./shared-group.js";
import { chunkKey } from "./shared-records.js";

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

function versionOf({ isKept, ended, dueMs, stored, outcomes }: SharedGroup): number {
  const { dead, suspects, dropped, history } = outcomes;
  if (isKept || ended !== null || dueMs !== 0 || !stored.isBlank || suspects.size > 0 || dead !== null)
    return RECORD_VERSION_STORED_GROUP;
  if (dropped !== NOTHING_DROPPED) return RECORD_VERSION_ORDER;
  return history.isEmpty ? RECORD_VERSION : RECORD_VERSION_DROPS;
}

function writeMain(out: RecordBatch, group: SharedGroup): void {
  const { writer } = out;
  const version = versionOf(group);
  writer.byte(version);
  writer.text(group.share);
  writer.text(group.filter);
  writer.varint(group.members.ring.last);
  writer.varint(group.queue.backlog.nextChunk);
  if (version >= RECORD_VERSION_ORDER) writeDropCounts(writer, group.outcomes.dropped);
  if (version >= RECORD_VERSION_DROPS) group.outcomes.history.write(writer);
  if (version >= RECORD_VERSION_STORED_GROUP) writeStored(writer, group);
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
  const reader = openRecord(
    value,
    version >= RECORD_VERSION_DROPS ? RECORD_VERSION_STORED_GROUP : RECORD_VERSION,
  );
  const group = create(reader.text(), reader.text());
  group.members.ring.last = reader.varint();
  group.queue.backlog.nextChunk = reader.varint();
  if (version >= RECORD_VERSION_ORDER) group.outcomes.dropped = readDropCounts(reader);
  if (version >= RECORD_VERSION_DROPS) group.outcomes.history.read(reader);
  if (version >= RECORD_VERSION_STORED_GROUP) readStored(reader, group);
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
