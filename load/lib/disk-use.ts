/** What a running node's files take on the disk. */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";

/** The bytes of the blocks in use. A file that goes meanwhile takes none. */
export function bytesUnder(path: string, seen = new Set<number>()): number {
  try {
    const stat = statSync(path);
    if (stat.isDirectory())
      return readdirSync(path).reduce((sum, name) => sum + bytesUnder(join(path, name), seen), 0);
    // A snapshot's files are links to the store's.
    if (seen.has(stat.ino)) return 0;
    seen.add(stat.ino);
    return stat.blocks * 512;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return 0;
    throw error;
  }
}
