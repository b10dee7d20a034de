/** The options of Node that fit a process to its memory and its cores. They take effect only at its start. */
import { type GivenMemory, memoryBounds } from "../limits/limits.js";

const KIB = 1024;
const MIB = 1024 * KIB;
/** Below this, memory counts for more than the processor's time. */
const SMALL_BYTES = 512 * MIB;
const NEWEST_KNOWN_NODE = 26;

export interface Start {
  readonly execArgv: readonly string[];
  readonly env: NodeJS.ProcessEnv;
}

/** `given` with what it lacks. An operator's own choice always stands. */
export function sizedStart(
  given: Start,
  { heapBytes, totalBytes }: GivenMemory,
  cores: number,
  nodeMajor: number,
): Start {
  const { semiSpaceBytes, oldSpaceBytes } = memoryBounds(totalBytes);
  const flags = [given.env["NODE_OPTIONS"], ...given.execArgv].join(" ").replaceAll("_", "-");
  // An operator who has sized the young generation tunes the rest too. An option that a later Node has dropped would keep the node from starting.
  const mayTune = !flags.includes("--max-semi-space-size") && nodeMajor <= NEWEST_KNOWN_NODE;
  const wanted = {
    ...(oldSpaceBytes < heapBytes && { "--max-old-space-size": oldSpaceBytes / MIB }),
    // Node's default grows to 64 MiB.
    "--max-semi-space-size": semiSpaceBytes / MIB,
    // V8 would collect a fleet's heap each time that it has grown by a tenth, and at other times let it grow fourfold. Every full collection
    // delays messages.
    ...(mayTune && totalBytes >= SMALL_BYTES && { "--heap-growing-percent": 80 }),
    // V8 may take the messages of a first backlog for long-lived, and then makes all later ones in the old generation for good.
    ...(mayTune && { "--no-allocation-site-pretenuring": null }),
    // With Node's four helper threads on few cores, the serving thread waits for a processor during each collection.
    "--v8-pool-size": Math.max(1, Math.min(4, cores - 1)),
  };
  const allocator = {
    // glibc's pools seldom shrink. Few of them need less memory, but one that the serving thread shares with the chores grows with each packing.
    MALLOC_ARENA_MAX: totalBytes < SMALL_BYTES ? "2" : "16",
    // Larger buffers go back to the system at once. Each read of a socket takes 64 KiB, and mapping those adds a seventh to a publish's time.
    MALLOC_MMAP_THRESHOLD_: String(totalBytes < SMALL_BYTES ? 12 * KIB : 68 * KIB),
    MALLOC_TRIM_THRESHOLD_: String(2 * MIB),
  };
  const missing = Object.entries(wanted)
    .filter(([flag]) => !flags.includes(flag.replace("--no-", "-")))
    .map(([flag, value]) => (value === null ? flag : `${flag}=${value}`));
  return {
    execArgv: [...missing, ...given.execArgv],
    env: { ...allocator, ...given.env },
  };
}
