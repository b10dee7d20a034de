/** How many workers a node has, and with which memory and flags they run. */

import { type GivenMemory, type MemoryBounds, memoryBounds } from "../../base/limits/limits.ts";
import { usableCores } from "../../base/runtime/cores.ts";
import { givenMemory, WORKER_HEAP_RATIO } from "../../base/runtime/given-memory.ts";
import type { ServeConfig } from "../../config/config.ts";

const MIB = 1024 * 1024;
/** The minimum memory per process. `--workers auto` starts only as many workers as leave each this much. */
const PROCESS_BYTES_MIN = 256 * MIB;
/**
 * The maximum number of worker processes for `--workers auto`. Each worker must apply every log entry to its
 * own copy of the state. Beyond this number, that duplicated work outweighs the gain from spreading the
 * clients further.
 */
const AUTO_MAX = 16;
const HEAP_BYTES_MIN = 64 * MIB;

/**
 * Returns the worker count for `--workers auto`, leaving one CPU core for the main process. The result is
 * never 1, because a single worker would only move the work and add a hop.
 */
export function autoWorkers(cores: number, totalBytes: number): number {
  const workers = Math.min(cores - 1, Math.floor(totalBytes / PROCESS_BYTES_MIN) - 1, AUTO_MAX);
  return workers < 2 ? 0 : workers;
}

/**
 * Returns the configured number of workers, resolving "auto". `startNode` stores the result in the
 * configuration, so that all of the node's processes agree on it.
 */
export function workerCount({ workers }: Pick<ServeConfig, "workers">): number {
  return workers === "auto" ? autoWorkers(usableCores(), givenMemory().totalBytes) : workers;
}

/**
 * Derives a worker process's configuration from the node's. The limit on new connections per second is
 * divided among the workers. The authentication service's URL is cleared, because only the main process calls
 * it.
 */
export function workerConfig(config: ServeConfig): ServeConfig {
  const { admissionsPerSecond: rate } = config;
  return {
    ...config,
    loginUrl: null,
    admissionsPerSecond: rate === null ? null : rate / workerCount(config),
  };
}

/**
 * Returns the memory available to this process. The main process and its workers get equal parts of the
 * total.
 */
export function ownMemory(config: Pick<ServeConfig, "workers">): GivenMemory {
  const { heapBytes, totalBytes } = givenMemory();
  return { heapBytes, totalBytes: Math.floor(totalBytes / (workerCount(config) + 1)) };
}

export function ownBounds(config: Pick<ServeConfig, "workers">): MemoryBounds {
  return memoryBounds(ownMemory(config).totalBytes);
}

/** Returns the maximum size of a payload: `--max-payload-bytes`, or the default for this process's memory. */
export function payloadLimit(config: Pick<ServeConfig, "workers" | "payloadBytesMax">): number {
  return config.payloadBytesMax ?? ownBounds(config).payloadBytes;
}

/**
 * Returns the Node.js flags that workers inherit. It omits those that would make a worker run other code or
 * take the main process's debugger port.
 */
export function inheritedFlags(flags: readonly string[]): readonly string[] {
  let isKept = true;
  return flags.filter((word) => {
    // A word without a leading dash is the value of the preceding flag, and is kept or dropped with it.
    if (word.startsWith("-"))
      isKept = !/^-(?:[ep]+$|-eval|-print|-input-type|-inspect|-debug|-watch)/.test(word);
    return isKept;
  });
}

/**
 * Returns the flag that limits a worker's heap, if one is needed. By default V8 sizes the heap from the whole
 * container's memory, and would let garbage take the memory of the other processes.
 */
export function heapFlags({ heapBytes, totalBytes }: GivenMemory): readonly string[] {
  const bytes = workerHeapBytes(totalBytes);
  return bytes < heapBytes ? [`--max-old-space-size=${Math.floor(bytes / MIB)}`] : [];
}

/**
 * Predicts the total memory and heap limit of each worker process. The result matches what `ownMemory` will
 * return inside the worker.
 */
export function workerMemory(config: Pick<ServeConfig, "workers">): GivenMemory {
  const { heapBytes, totalBytes } = ownMemory(config);
  return { heapBytes: Math.min(heapBytes, workerHeapBytes(totalBytes)), totalBytes };
}

function workerHeapBytes(totalBytes: number): number {
  return Math.max(HEAP_BYTES_MIN, WORKER_HEAP_RATIO * totalBytes);
}
