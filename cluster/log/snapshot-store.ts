/**
 * The interface for storing snapshots of the whole state on this node. A snapshot is a small set of named
 * files. They are written to a temporary location, synced, listed with checksums in a manifest and renamed
 * into place, so a snapshot appears atomically. file-snapshot-store.ts implements the interface on disk, and
 * test/support in memory.
 */
import type { Pace } from "../../common/disk.ts";
import type { SnapshotMeta } from "../base/types.ts";

/**
 * Receives the files of a snapshot that is being written. File names match `[a-z0-9.-]+`, and there are no
 * subdirectories.
 */
export interface SnapshotSink {
  /**
   * Appends `bytes` to the snapshot file `name`, creating it on the first call. Resolves when the caller may
   * reuse the buffer.
   */
  write(name: string, bytes: Uint8Array): Promise<void>;
  /**
   * Adds the first `bytes` bytes of the append-only file at `sourcePath` to the snapshot, as `name`. Those
   * bytes must never change, because the file is hard-linked instead of copied where possible. Returns how
   * many of those bytes were already part of the previous snapshot.
   */
  link(name: string, sourcePath: string, bytes: number): Promise<number>;
  /**
   * Adds the previous snapshot's copy of `file`, if that is intact and has the same name, size and checksum.
   * Returns whether it did.
   */
  reuse?(file: SnapshotFile): Promise<boolean>;
}

/** One file of a completed snapshot, with its size and the CRC-32 of its contents. */
export interface SnapshotFile {
  readonly name: string;
  readonly bytes: number;
  readonly crc: number;
}

/** Read access to a completed snapshot. */
export interface SnapshotSource {
  readonly meta: SnapshotMeta;
  readonly files: readonly SnapshotFile[];
  /**
   * Reads `length` bytes of the file `name` at `offset`, or fewer at the end of the file. Throws
   * `snapshot_corrupt` if the file has been truncated.
   */
  read(name: string, offset: number, length: number): Promise<Uint8Array>;
  /** Reads every file of the snapshot, and throws `snapshot_corrupt` if a checksum does not match. */
  verify(pace?: Pace): Promise<void>;
  /**
   * Creates a hard link to the snapshot file `name` at `path`. Returns false if the file cannot be linked.
   * The caller must not modify the linked data.
   */
  linkTo(name: string, path: string): Promise<boolean>;
}

/** A snapshot that stays readable until `release`, even if a newer one replaces it. */
export interface HeldSnapshot {
  readonly source: SnapshotSource;
  /** Releases the snapshot, so that it can be deleted once it is superseded. Call this exactly once. */
  release(): void;
}

export interface SnapshotStore {
  /**
   * Loads the newest snapshot's manifest, then removes the leftovers of an interrupted `create`. Must be
   * called once, before the store is used. Throws `snapshot_corrupt` if the manifest is corrupt and
   * `log_version` if its format is too new; nothing is removed in either case.
   */
  open(): Promise<void>;

  /**
   * Makes a later `open` skip a snapshot with a corrupt manifest, and call `onDamaged` instead of throwing.
   * The corrupt snapshot stays on disk until a new one replaces it.
   */
  tolerateDamage?(onDamaged: () => void): void;

  /** Returns the newest snapshot, or `null` if there is none. */
  latest(): SnapshotSource | null;

  /**
   * Returns the newest snapshot and protects it from deletion until it is released. Returns `null` if there
   * is no snapshot.
   */
  hold(): HeldSnapshot | null;

  /**
   * Returns whether the disk holds any snapshot besides the newest: an older one that is still being read, or
   * an unfinished one.
   */
  hasOthers?(): Promise<boolean>;

  /**
   * Tells the store that its newest snapshot is corrupt, so that the next snapshot does not build on it. A
   * new snapshot normally reuses the previous one's checksums for unchanged data. After this call, it
   * computes all checksums again.
   */
  distrust(): void;

  /**
   * Creates a snapshot from the files that `fill` writes. When `fill` resolves, the files are synced, listed
   * with checksums in a manifest and renamed into place, and older snapshots are removed. If `fill` rejects,
   * nothing changes.
   */
  create(meta: SnapshotMeta, fill: (sink: SnapshotSink) => Promise<unknown>): Promise<SnapshotSource>;
}
