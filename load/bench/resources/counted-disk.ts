/**
 * An ext4 file system on its own loop device. The device's counters show what an SD card or SSD would receive,
 * including the file system's journal, and excluding the writes of other programs.
 */
import { mkdirSync, mkdtempSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { isRoot, missingPrograms, runCommand, type UndoList } from "../../lib/commands.ts";

/** The size of the disk. A node sets some disk space aside in a file, and on a larger disk it would take minutes to write that file. */
const DISK_BYTES = 2 * 1024 ** 3;
const SECTOR_BYTES = 512;
/** The indexes of the fields in /sys/block/DEVICE/stat. */
const SECTORS_WRITTEN = 6;
const FLUSHES = 15;

/** Writes the file system's dirty pages, and returns the device's totals. */
export type DiskCounter = () => Promise<Record<"bytes" | "flushes", number>>;

/** Returns the reason why this machine cannot mount a loop device, or `null` if it can. */
export function loopDeviceUnavailable(): string | null {
  if (!isRoot()) return "a loop device needs root";
  const missing = missingPrograms("mkfs.ext4", "mount", "umount", "findmnt", "sync");
  return missing.length === 0 ? null : `not installed: ${missing.join(", ")}`;
}

/** Mounts a new file system in a temporary directory, which `undo` removes. */
export async function mountCountedDisk(undo: UndoList): Promise<{ directory: string; count: DiskCounter }> {
  const base = mkdtempSync(join(tmpdir(), "jangada-writes-"));
  undo.push("rm", "-rf", "--one-file-system", base);
  const image = join(base, "disk.img");
  const directory = join(base, "disk");
  mkdirSync(directory);
  writeFileSync(image, "");
  truncateSync(image, DISK_BYTES);
  // Initialize the tables now. Otherwise the kernel writes them during the measurement.
  await runCommand("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image);
  await runCommand("mount", "-o", "loop", image, directory);
  undo.push("umount", "-l", directory);
  const device = basename((await runCommand("findmnt", "-n", "-o", "SOURCE", directory)).trim());
  const count: DiskCounter = async () => {
    await runCommand("sync", "-f", directory);
    const fields = readFileSync(`/sys/block/${device}/stat`, "utf8").trim().split(/\s+/);
    return { bytes: SECTOR_BYTES * Number(fields[SECTORS_WRITTEN]), flushes: Number(fields[FLUSHES]) };
  };
  return { directory, count };
}
