/**
 * Replaces the message store's files with those of a snapshot, in a crash-safe way.
 *
 * The new files are first written durably to a second directory. The saved state machine records the point at
 * which its messages end, and the store opens the directory that matches that point. A crash therefore never
 * leaves the old state with the new messages, or the reverse.
 */
import { type Disk, readWhole, unlessMissing, writeFully } from "../../../../common/disk.ts";
import { assertInvariant } from "../../../base/errors.ts";
import type { StoreMark } from "../../message-store.ts";
import { parseStoreFileName, storeCorrupt, storeFileName } from "../format/segment-format.ts";
import { GrowingIndex } from "../format/segment-index.ts";
import { decodeTrims, isDropped } from "../format/trims.ts";
import { readBasePosition, scanSegment } from "../segments/segment-walk.ts";

/**
 * The names of the message directories: the one in use, the one staged from a snapshot, and the old one
 * during the swap.
 */
export const CURRENT = "messages";
export const INCOMING = "messages.incoming";
const OUTGOING = "messages.outgoing";
/** The name of the marker file that shows that the staged directory is complete. */
const COMPLETE = "complete";
const READ_BYTES = 1024 * 1024;

export interface ReplacementSource {
  read(name: string, offset: number, length: number): Promise<Uint8Array>;
  /**
   * Tries to create `path` as a hard link to the snapshot's file `name`, which is already durable. Returns
   * false if it cannot, and the caller must then copy the file.
   */
  link(name: string, path: string): Promise<boolean>;
}

/**
 * Writes a snapshot's files durably to the staging directory. Throws `FatalError` `store_corrupt` for a file
 * name that does not belong to the message store.
 */
export async function stageReplacement(
  disk: Disk,
  parent: string,
  files: readonly { readonly name: string; readonly bytes: number }[],
  source: ReplacementSource,
): Promise<void> {
  const incoming = `${parent}/${INCOMING}`;
  await disk.removeTree(incoming);
  await disk.makeDirectory(incoming);
  for (const { name, bytes } of files) {
    if (parseStoreFileName(name) === null)
      throw storeCorrupt(name, "this is not a file of the message store");
    const path = `${incoming}/${name}`;
    if (await source.link(name, path)) continue;
    await writeFile(disk, path, bytes, (offset, length) => source.read(name, offset, length));
  }
  await disk.syncDirectory(incoming);
  await writeFile(disk, `${incoming}/${COMPLETE}`, 0, async () => new Uint8Array(0));
  await disk.syncDirectory(incoming);
  await disk.syncDirectory(parent);
}

async function writeFile(
  disk: Disk,
  path: string,
  bytes: number,
  read: (offset: number, length: number) => Promise<Uint8Array>,
): Promise<void> {
  const file = await disk.open(path, "replace");
  try {
    for (let at = 0; at < bytes;) {
      const chunk = await read(at, Math.min(READ_BYTES, bytes - at));
      assertInvariant(chunk.length > 0, "a snapshot gives its files whole");
      await writeFully(file, [chunk], at);
      at += chunk.length;
    }
    await file.sync();
  } finally {
    await file.close();
  }
}

/**
 * Completes or rolls back the installation of a snapshot's message files, which wait in a staging directory.
 *
 * `mark` is where the saved state machine expects the messages to end. If the staged files end exactly there,
 * they belong to that state and replace the current files. Otherwise they are deleted.
 */
export async function settleReplacement(disk: Disk, parent: string, mark: StoreMark): Promise<void> {
  const path = (name: string): string => `${parent}/${name}`;
  const names = (await unlessMissing(disk.list(parent))) ?? [];
  const isStaged = names.includes(INCOMING) && (await disk.list(path(INCOMING))).includes(COMPLETE);
  if (isStaged && (await endsAt(disk, path(INCOMING), mark))) {
    if (names.includes(CURRENT)) {
      await disk.removeTree(path(OUTGOING));
      await disk.rename(path(CURRENT), path(OUTGOING));
    }
    await disk.rename(path(INCOMING), path(CURRENT));
  } else if (names.includes(OUTGOING) && !names.includes(CURRENT)) {
    await disk.rename(path(OUTGOING), path(CURRENT));
  }
  // Make the directory renames durable before deleting the unused message directories. Sync even if nothing
  // was renamed just now, because an earlier process may have crashed between renaming and syncing.
  await disk.syncDirectory(parent);
  await disk.removeTree(path(INCOMING));
  await disk.removeTree(path(OUTGOING));
  await unlessMissing(disk.unlink(`${path(CURRENT)}/${COMPLETE}`));
}

/**
 * Returns whether the messages in `directory` end exactly at the segment, byte offset and position in `mark`.
 * This identifies a snapshot, because its files are truncated to the point at which it was taken.
 */
async function endsAt(disk: Disk, directory: string, mark: StoreMark): Promise<boolean> {
  let last = 0;
  let trims = 0;
  for (const name of await disk.list(directory)) {
    const parsed = parseStoreFileName(name);
    if (parsed?.kind === "seg") last = Math.max(last, parsed.number);
    if (parsed?.kind === "trims") trims = Math.max(trims, parsed.number);
  }
  if (last === mark.segment) return last === 0 || (await segmentEndsAt(disk, directory, mark));
  // The newest segment in the directory is not the expected one, `mark.segment`. The directory can still
  // match if retention has deleted the expected segment, so check the list of deletions in the `.trims` file.
  if (last > mark.segment || trims === 0) return false;
  const path = `${directory}/${storeFileName(trims, "trims")}`;
  return isDropped(decodeTrims(await readWhole(disk, path), path), mark.segment);
}

async function segmentEndsAt(disk: Disk, directory: string, mark: StoreMark): Promise<boolean> {
  const path = `${directory}/${storeFileName(mark.segment, "seg")}`;
  await using file = await disk.open(path, "read");
  if ((await file.size()) !== mark.bytes) return false;
  const basePosition = await readBasePosition(file, path, mark.segment);
  return (await scanSegment(file, path, mark.bytes, basePosition, new GrowingIndex())) === mark.position;
}
