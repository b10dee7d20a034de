/**
 * Chooses Node flags and allocator settings to suit the available memory and CPU cores. They take effect only
 * at process startup.
 */
import { type GivenMemory, memoryBounds } from "../limits/limits.js";

const KIB = 1024;
const MIB = 1024 * KIB;
/** With less memory than this, the process is tuned to save memory rather than CPU time. */
const SMALL_BYTES = 512 * MIB;
const NEWEST_KNOWN_NODE = 26;

export interface StartupOptions {
  readonly execArgv: readonly string[];
  readonly env: NodeJS.ProcessEnv;
}

/**
 * Returns the `given` Node flags and environment with tuning defaults added. Values that the operator has set
 * are never overridden.
 */
export function tuneStartupOptions(
  given: StartupOptions,
  { heapBytes, totalBytes }: GivenMemory,
  cores: number,
  nodeMajor: number,
): StartupOptions {
  const { semiSpaceBytes, oldSpaceBytes } = memoryBounds(totalBytes);
  const flags = [given.env["NODE_OPTIONS"], ...given.execArgv].join(" ").replaceAll("_", "-");
  // Skip GC tuning if the operator has sized the young generation, and so presumably tunes the rest. Also
  // skip it on newer Node versions, where a removed flag would prevent startup.
  const mayTune = !flags.includes("--max-semi-space-size") && nodeMajor <= NEWEST_KNOWN_NODE;
  const wanted = {
    ...(oldSpaceBytes < heapBytes && { "--max-old-space-size": oldSpaceBytes / MIB }),
    // Limit the semi-space, which by default grows to 64 MiB.
    "--max-semi-space-size": semiSpaceBytes / MIB,
    // Let the heap grow by a constant 80% between full garbage collections, each of which delays messages.
    // With many clients, V8's own choice varies from 10% to fourfold.
    ...(mayTune && totalBytes >= SMALL_BYTES && { "--heap-growing-percent": 80 }),
    // Disable pretenuring. After one backlog, V8 may decide that messages are long-lived, and allocate all
    // later ones in the old generation.
    ...(mayTune && { "--no-allocation-site-pretenuring": null }),
    // Limit V8's helper threads. With Node's default of four on few cores, the main thread waits for a CPU
    // during each garbage collection.
    "--v8-pool-size": Math.max(1, Math.min(4, cores - 1)),
  };
  const allocator = {
    // Use few glibc malloc arenas when memory is scarce, because arenas rarely shrink. Otherwise allow enough
    // that the main thread need not share one with the thread that compresses messages. A shared arena grows
    // with each compression run.
    MALLOC_ARENA_MAX: totalBytes < SMALL_BYTES ? "2" : "16",
    // glibc allocates buffers above this size with mmap, so their memory returns to the system when they are
    // freed. Unless memory is scarce, stay above the 64 KiB that each socket read allocates. Using mmap for
    // those makes a publish a seventh slower.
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
