/** The memory that this process may use, by V8's flags and the container's limit. */
import { totalmem } from "node:os";
import { getHeapStatistics } from "node:v8";

const MIB = 1024 * 1024;
/** V8's young generation is three times `--max-semi-space-size`. */
const SEMI_SPACES = 3;

export function givenMemory(): { readonly heapBytes: number; readonly totalBytes: number } {
  const flags = [process.env["NODE_OPTIONS"] ?? "", ...process.execArgv].join(" ");
  // Without a limit Node gives 0, nothing or 2^64, depending on its version.
  const totalBytes = Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);
  return { heapBytes: oldSpaceBytes(getHeapStatistics().heap_size_limit, flags), totalBytes };
}

/** V8's limit includes the young generation, which holds no state. It is a small part unless a flag has set one of the two sizes. */
export function oldSpaceBytes(heapLimitBytes: number, flags: string): number {
  const bytesOf = (space: string): number => {
    const given = flags.replaceAll("_", "-").matchAll(new RegExp(`--max-${space}-space-size=(\\d+)`, "g"));
    return Number([...given].at(-1)?.[1] ?? 0) * MIB;
  };
  return Math.min(heapLimitBytes - SEMI_SPACES * bytesOf("semi"), bytesOf("old") || heapLimitBytes);
}
