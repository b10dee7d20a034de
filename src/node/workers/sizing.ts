/** How many workers a node has, and with which memory and flags they run. */

import { type GivenMemory, type MemoryBounds, memoryBounds } from "../../base/limits/limits.js";
import { usableCores } from "../../base/runtime/cores.js";
import { givenMemory, HEAP_SHARE } from "../../base/runtime/given-memory.js";
import type { ServeConfig } from "../../config/config.js";

const MIB = 1024 * 1024;
/** `auto` starts no more processes than get this much each. */
const PROCESS_BYTES_MIN = 256 * MIB;
/** Every worker applies every entry and holds the state, so further ones add more work than they take over. */
const AUTO_MAX = 16;
const HEAP_BYTES_MIN = 64 * MIB;

/** One core stays with the node's own process. A single worker would only move the clients' work, and add a hop. */
export function autoWorkers(cores: number, totalBytes: number): number {
  const workers = Math.min(cores - 1, Math.floor(totalBytes / PROCESS_BYTES_MIN) - 1, AUTO_MAX);
  return workers < 2 ? 0 : workers;
}

/** `startNode` replaces `auto` by its number, so all processes of a node agree on it. */
export function workerCount({ workers }: Pick<ServeConfig, "workers">): number {
  return workers === "auto" ? autoWorkers(usableCores(), givenMemory().totalBytes) : workers;
}

/** `--admission-rate` is the whole node's, and only the node's own process dials `--login-url`. */
export function workerConfig(config: ServeConfig): ServeConfig {
  const { admissionsPerSecond: rate } = config;
  return {
    ...config,
    loginUrl: null,
    admissionsPerSecond: rate === null ? null : rate / workerCount(config),
  };
}

/** The memory of this process: the node's own one and its workers get equal parts of the whole. */
export function ownMemory(config: Pick<ServeConfig, "workers">): GivenMemory {
  const { heapBytes, totalBytes } = givenMemory();
  return { heapBytes, totalBytes: Math.floor(totalBytes / (workerCount(config) + 1)) };
}

export function ownBounds(config: Pick<ServeConfig, "workers">): MemoryBounds {
  return memoryBounds(ownMemory(config).totalBytes);
}

/** Node's flags, without those that would make a worker run other code or take the port of the node's debugger. */
export function inheritedFlags(flags: readonly string[]): readonly string[] {
  let isKept = true;
  return flags.filter((word) => {
    // Any other word is the value of the flag before it.
    if (word.startsWith("-"))
      isKept = !/^-(?:[ep]+$|-eval|-print|-input-type|-inspect|-debug|-watch)/.test(word);
    return isKept;
  });
}

/** V8 sizes a heap by the whole container, and would let its garbage grow into the memory of the other processes. */
export function heapFlags({ heapBytes, totalBytes }: GivenMemory): readonly string[] {
  const bytes = workerHeapBytes(totalBytes);
  return bytes < heapBytes ? [`--max-old-space-size=${Math.floor(bytes / MIB)}`] : [];
}

/** What `ownMemory` gives in a worker that was started with `heapFlags`. */
export function workerMemory(config: Pick<ServeConfig, "workers">): GivenMemory {
  const { heapBytes, totalBytes } = ownMemory(config);
  return { heapBytes: Math.min(heapBytes, workerHeapBytes(totalBytes)), totalBytes };
}

function workerHeapBytes(totalBytes: number): number {
  return Math.max(HEAP_BYTES_MIN, HEAP_SHARE * totalBytes);
}
