/**
 * Verifies a store file before it enters a snapshot, so that damage does not spread to peers. A segment that
 * grew since the last snapshot is checked only in its new part.
 */
import { type Disk, type DiskFile, readWhole } from "../../../../common/disk.ts";
import { parseStoreFileName, SEGMENT_HEADER_BYTES, storeCorrupt } from "../format/segment-format.ts";
import { decodeTrims } from "../format/trims.ts";
import { SealedIndex } from "../segments/sealed-index.ts";
import { readBasePosition, walkGroups } from "../segments/segment-walk.ts";

/**
 * A store file that is about to enter a snapshot. The range from offset `from` up to offset `bytes` is
 * verified.
 */
export interface CheckedFile {
  readonly name: string;
  readonly path: string;
  readonly from: number;
  readonly bytes: number;
}

/**
 * Verifies the checksums of a segment, index or trims file. Rejects with `FatalError` `store_corrupt` or a
 * system error.
 */
export async function checkStoreFile(
  { disk }: { readonly disk: Disk },
  { name, path, from, bytes }: CheckedFile,
): Promise<void> {
  const parsed = parseStoreFileName(name);
  if (parsed === null || from >= bytes) return;
  if (parsed.kind === "trims") decodeTrims(await readWhole(disk, path), path);
  else if (parsed.kind === "idx") await checkIndex(disk, path);
  else {
    await using file = await disk.open(path, "read");
    await checkSegment(file, path, parsed.number, from, bytes);
  }
}

async function checkIndex(disk: Disk, path: string): Promise<void> {
  const index = await SealedIndex.open(disk, path);
  if (index === null) throw storeCorrupt(path, "the index is missing or has a wrong checksum");
  try {
    await index.verify();
  } finally {
    await index.close();
  }
}

async function checkSegment(
  file: DiskFile,
  path: string,
  number: number,
  from: number,
  to: number,
): Promise<void> {
  if (from > 0) {
    await walkGroups(file, path, { from, to, after: null });
    return;
  }
  const basePosition = await readBasePosition(file, path, number);
  await walkGroups(file, path, { from: SEGMENT_HEADER_BYTES, to, after: basePosition });
}
