/**
 * Tells a file from a copy of it, by its birth time and its inode number. Each is used only where a crash, a
 * remount and `chown` leave it unchanged, because a false alarm can stop a cluster. Paths, device numbers
 * and change times are never used.
 */
import type { BigIntStats } from "node:fs";
import { stat, statfs } from "node:fs/promises";
import { LOCAL_FILE_SYSTEMS } from "../../store/file-system.ts";

/** What a file system offers to identify a file. */
export interface FileSystemTraits {
  /** The `statfs` type number on Linux, and 0 elsewhere or if it is unknown. */
  readonly type: number;
  readonly hasBirthTimes: boolean;
  /** Whether inode numbers are known to survive a remount. FUSE, SMB and FAT may assign new ones. */
  readonly keepsInodes: boolean;
}

const { ext, xfs, btrfs, zfs, tmpfs } = LOCAL_FILE_SYSTEMS;
const F2FS = 0xf2f5_2010;
const KEEPING_INODES: readonly number[] = [ext, xfs, btrfs, zfs, tmpfs, F2FS];
const BIGINT = { bigint: true } as const;

export async function traitsOf(directory: string): Promise<FileSystemTraits> {
  const isLinux = process.platform === "linux";
  const system = isLinux ? await statfs(directory).catch(() => null) : null;
  const type = system?.type ?? 0;
  const own = await stat(directory, BIGINT);
  const root = await stat("/", BIGINT).catch(() => own);
  // Without the `statx` system call, Node reports every file's change time as its birth time. The two also
  // agree for a new directory, so an old one is examined as well.
  const hasStatx = [own, root].some(({ birthtimeNs, ctimeNs }) => birthtimeNs !== ctimeNs);
  return {
    type,
    hasBirthTimes: hasStatx && own.birthtimeNs > 0n,
    keepsInodes: !isLinux || KEEPING_INODES.includes(type),
  };
}

/** Returns a file's id, `INODE-BIRTH`. The birth time is in nanoseconds, or 0 if there is none. */
export function fileIdOf(
  { ino, birthtimeNs }: Pick<BigIntStats, "ino" | "birthtimeNs">,
  { hasBirthTimes }: FileSystemTraits,
): string {
  return `${ino}-${hasBirthTimes ? birthtimeNs : 0}`;
}

/** Returns whether two ids prove that a file was replaced. */
export function isOtherFile(recorded: string, current: string, traits: FileSystemTraits): boolean {
  const [recordedInode, recordedBirth] = recorded.split("-");
  const [inode, birth] = current.split("-");
  if (traits.keepsInodes && inode !== recordedInode) return true;
  // Older versions of Btrfs do not restore a new file's birth time after a power cut.
  return traits.type !== btrfs && birth !== "0" && recordedBirth !== "0" && birth !== recordedBirth;
}
