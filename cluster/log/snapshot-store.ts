/**
 * Port: whole-state snapshots on this node. A snapshot is a small set of named files, written aside, synced, checksummed in
 * a manifest and renamed into place, so that it is there complete or not at all. Implementations: file-snapshot-store.ts
 * (disk), and a memory twin in test/support.
 */
import type { Pace } from "../../common/disk.js";
import type { SnapshotMeta } from "../base/types.js";

/** Receives the files of one snapshot while it is taken. Names are plain (`[a-z0-9.-]+`), one level. */
export interface SnapshotSink {
  /** Appends to file `name` (created at the first call). Resolves when the bytes may be reused. */
  write(name: string, bytes: Uint8Array): Promise<void>;
  /**
   * Takes the first `bytes` bytes of an existing append-only file as file `name`, sharing its blocks where the disk can (a
   * hard link). The caller promises that those bytes never change. Returns how many of them the previous snapshot already
   * had.
   */
  link(name: string, sourcePath: string, bytes: number): Promise<number>;
}

/** One file of a finished snapshot. `crc` is the CRC-32 of its `bytes` bytes. */
export interface SnapshotFile {
  readonly name: string;
  readonly bytes: number;
  readonly crc: number;
}

/** A finished snapshot, for reading. */
export interface SnapshotSource {
  readonly meta: SnapshotMeta;
  readonly files: readonly SnapshotFile[];
  /** Up to `length` bytes of file `name` from `offset`; shorter only at the file's end. Throws `snapshot_corrupt` when the file is short. */
  read(name: string, offset: number, length: number): Promise<Uint8Array>;
  /** Reads every file and compares checksums. Throws `snapshot_corrupt`. */
  verify(pace?: Pace): Promise<void>;
  /** Gives file `name` a second name, sharing its blocks; false where the disk cannot. The caller must not change the bytes. */
  linkTo(name: string, path: string): Promise<boolean>;
}

/** A snapshot that stays readable until `release`, even if a newer one replaces it. */
export interface HeldSnapshot {
  readonly source: SnapshotSource;
  /** Call once. */
  release(): void;
}

export interface SnapshotStore {
  /**
   * Reads the newest manifest, then removes the leftovers of an interrupted `create`. Called once, before anything else.
   * Throws `snapshot_corrupt` when the manifest is damaged, `log_version` when it is of a newer format; nothing is removed
   * then.
   */
  open(): Promise<void>;

  /** Called before `open`, which then passes over a snapshot with a damaged manifest, and calls `onDamaged`. It stays until the next one. */
  tolerateDamage?(onDamaged: () => void): void;

  /** The newest snapshot, or `null`. */
  latest(): SnapshotSource | null;

  /** The newest snapshot, kept while it is read by others; `null` when there is none. */
  hold(): HeldSnapshot | null;

  /** Whether the disk also has an older snapshot that is still being read, or an unfinished one. */
  hasOthers?(): Promise<boolean>;

  /** The newest snapshot was found damaged: the next one takes no checksum over from it. */
  distrust(): void;

  /**
   * Writes a snapshot: `fill` hands over its files; when it resolves they are synced, listed with checksums in a manifest and
   * renamed into place; older snapshots are then removed. When `fill` rejects nothing changes.
   */
  create(meta: SnapshotMeta, fill: (sink: SnapshotSink) => Promise<unknown>): Promise<SnapshotSource>;
}
