/**
 * Chooses Node flags and allocator settings to suit the available memory and CPU cores. They take effect only
 * at process startup.
 */
import { type GivenMemory, memoryBounds } from "../limits/limits.ts";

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
    // Save memory by limiting V8's space for new objects (the semi-space), which by default grows to 64 MiB.
    "--max-semi-space-size": semiSpaceBytes / MIB,
    // Run a full garbage collection only when the heap has grown by 80%, because each collection delays
    // messages. Left to itself, V8 is erratic with many clients: it collects after anything from 10% growth
    // to a fourfold increase.
    ...(mayTune && totalBytes >= SMALL_BYTES && { "--heap-growing-percent": 80 }),
    // Let buffers count towards that growth. V8 otherwise runs a full collection after every few dozen MiB of them,
    // so the cost of a large message would grow with the state. A smaller node has no memory for more garbage.
    ...(mayTune && totalBytes >= 2 * SMALL_BYTES && { "--external-memory-accounted-in-global-limit": null }),
    // Stop V8 from allocating objects directly in the old generation (pretenuring). If messages pile up once,
    // V8 may conclude that they are all long-lived. Later messages could then be freed only by costly full
    // collections.
    ...(mayTune && { "--no-allocation-site-pretenuring": null }),
    // Let a small node collect its garbage in the middle of a burst, and free the dead buffers at once instead of in
    // a helper thread. See memory-guard.ts.
    ...(mayTune &&
      totalBytes < SMALL_BYTES && { "--expose-gc": null, "--no-concurrent-array-buffer-sweeping": null }),
    // Limit V8's helper threads. With Node's default of four on few cores, the main thread waits for a CPU
    // during each garbage collection.
    "--v8-pool-size": Math.max(1, Math.min(4, cores - 1)),
  };
  const allocator = {
    // Set how many memory pools (arenas) glibc's malloc may use. Each pool holds on to freed memory, so a
    // node with little memory gets only two. Other nodes get 16, so that the main thread need not share a
    // pool with the thread that compresses messages. When those two share a pool, memory use grows with every
    // compression run.
    MALLOC_ARENA_MAX: totalBytes < SMALL_BYTES ? "2" : "16",
    // Set the size from which glibc allocates with mmap, which is slower but returns freed memory to the
    // system. A node with little memory uses a low threshold. Other nodes keep it above 64 KiB, the size that
    // each socket read allocates. Using mmap for those reads makes publishing about 14% slower.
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
