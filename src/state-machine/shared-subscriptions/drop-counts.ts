/**
 * Counts the messages that one shared subscription has dropped, by cause. Its `history` cannot tell that, because it
 * merges old entries and omits QoS 0. The counts are stored as one number for each cause.
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";

/** Why a message was dropped. The order is part of the stored format. */
const CAUSES = ["backlogFull", "noWorker", "workerLeft", "undeliverable"] as const;

/** "skipped" was added in cluster version 13, and is stored apart from the others (group-record.ts). */
export type DropCause = (typeof CAUSES)[number] | "skipped";
export type DropCounts = Readonly<Record<DropCause, number>>;

export const NOTHING_DROPPED: DropCounts = Object.freeze({
  backlogFull: 0,
  noWorker: 0,
  workerLeft: 0,
  undeliverable: 0,
  skipped: 0,
});

export function writeDropCounts(writer: ByteWriter, counts: DropCounts): void {
  for (const cause of CAUSES) writer.varint(counts[cause]);
}

export function readDropCounts(reader: ByteReader): DropCounts {
  const counts = { ...NOTHING_DROPPED };
  for (const cause of CAUSES) counts[cause] = reader.varint();
  return CAUSES.some((cause) => counts[cause] > 0) ? counts : NOTHING_DROPPED;
}
