/** The message store's interface for snapshots and backups, which copy its files whole. */

import type { StoreMark } from "./message-store.ts";
import { parseStoreFileName, storeFileName } from "./messages/format/segment-format.ts";

export interface StoreFile {
  readonly name: string;
  readonly path: string;
  readonly bytes: number;
}

export interface SnapshotFiles {
  /**
   * Lists the message files to include in a snapshot. `mark` is the point at which the snapshot's messages
   * end, as returned by `sync`. A file may have grown since then, so only its first `bytes` bytes belong to
   * the snapshot.
   */
  files(mark: StoreMark): readonly StoreFile[];

  /**
   * Verifies the checksums of a message store file before a snapshot includes it. Only the bytes from offset
   * `from` up to offset `bytes` need checking.
   *
   * Rejects if the file is damaged. The error is `not_ready` if automatic repairs are enabled, and
   * `store_corrupt` otherwise.
   */
  check(file: StoreFile & { readonly from: number }): Promise<void>;

  /**
   * Defers deleting and rewriting files while a snapshot creates hard links to them. Returns a function that
   * releases the hold. Throws if an earlier write has failed.
   */
  hold(): () => void;

  /**
   * Copies a snapshot's files to a staging directory. They replace all messages when `open` is next called
   * with the snapshot's `StoreMark`. `link` tries to hard-link each file; if it returns false, `read`
   * supplies the bytes.
   */
  replace(
    files: readonly { readonly name: string; readonly bytes: number }[],
    read: (name: string, offset: number, length: number) => Promise<Uint8Array>,
    link?: (name: string, path: string) => Promise<boolean>,
  ): Promise<void>;
}

/**
 * Returns whether a snapshot's file is a sealed segment or its index, which never change. `has` tells which other
 * files the snapshot has. The segment that was still being written has no index there.
 */
export function isSealedFile(name: string, has: (name: string) => boolean): boolean {
  const parsed = parseStoreFileName(name);
  return parsed !== null && parsed.kind !== "trims" && has(storeFileName(parsed.number, "idx"));
}
