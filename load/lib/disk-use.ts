/** Measures the disk usage of a running node's files. */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";

/** Returns the bytes of all allocated blocks under `path`. A file that is deleted meanwhile counts as 0. */
export function bytesUnder(path: string, seen = new Set<number>()): number {
  try {
    const stat = statSync(path);
    if (stat.isDirectory())
      return readdirSync(path).reduce((sum, name) => sum + bytesUnder(join(path, name), seen), 0);
    // Count each inode once, because a snapshot's files are hard links to the store's.
    if (seen.has(stat.ino)) return 0;
    seen.add(stat.ino);
    return stat.blocks * 512;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return 0;
    throw error;
  }
}
