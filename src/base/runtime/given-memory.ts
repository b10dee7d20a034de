/**
 * Determines the memory available to a node from V8's flags, the container's limit and the budget set by an
 * embedding application.
 */

import { totalmem } from "node:os";
import { getHeapStatistics } from "node:v8";
import { resourceLimits } from "node:worker_threads";
import { memoryLimit, memoryReservations } from "./cgroups.js";

const MIB = 1024 * 1024;
/** V8's young generation is three times `--max-semi-space-size`. */
export const SEMI_SPACES = 3;

/**
 * The fraction of a worker's or thread's memory that is given to the heap. The rest is for buffers, TLS and
 * Node itself.
 */
export const WORKER_HEAP_RATIO = 0.75;

interface Memory {
  readonly heapBytes: number;
  readonly totalBytes: number;
}

/**
 * The memory budget set by `limitMemory`. It is per thread, because each thread loads its own copy of this
 * module.
 */
let budget: Memory = { heapBytes: Number.POSITIVE_INFINITY, totalBytes: Number.POSITIVE_INFINITY };

/**
 * Sets how much memory a broker node may use when it runs in a worker thread of another application.
 * `hostFlags` are that application's Node flags. Heap size flags among them override the limits that the
 * thread was created with (nodejs/node issue 43991), so the node may get less heap than `heapBytes`.
 */
export function limitMemory({ heapBytes, totalBytes }: Memory, hostFlags: string): void {
  const { maxOldGenerationSizeMb: old = 0, maxYoungGenerationSizeMb: young = 0 } = resourceLimits;
  // V8 rounds the semi-space size up to a power of two.
  const semi = 2 ** Math.ceil(Math.log2(young / SEMI_SPACES));
  const limitBytes = getHeapStatistics().heap_size_limit;
  // If this thread has exactly the heap limit that it asked for, the host program's flags (such as
  // `--max-old-space-size`) had no effect. That happens when the host sets NODE_OPTIONS after it has started.
  const flags = limitBytes === (old + SEMI_SPACES * semi) * MIB ? "" : hostFlags;
  const oldBytes = oldSpaceBytes(limitBytes, `--max-semi-space-size=${semi} ${flags}`);
  budget = { heapBytes: Math.min(heapBytes, oldBytes), totalBytes };
}

export function nodeFlags(): string {
  return [process.env["NODE_OPTIONS"] ?? "", ...process.execArgv].join(" ");
}

export function givenMemory(): Memory {
  return {
    heapBytes: Math.min(budget.heapBytes, oldSpaceBytes(getHeapStatistics().heap_size_limit, nodeFlags())),
    totalBytes: Math.min(budget.totalBytes, containerBytes()),
  };
}

/** Caches `containerBytes`, which reads several files. */
let knownContainerBytes: number | undefined;

/**
 * Returns the memory limit of the container or of an ancestor cgroup, or the machine's memory if that is
 * lower.
 */
export function containerBytes(): number {
  knownContainerBytes ??= Math.min(totalmem(), memoryLimit(), limitKnownToNode());
  return knownContainerBytes;
}

/**
 * Returns the process's memory limit according to Node, or `Infinity` if there is none. It works outside
 * Linux too, where there are no cgroup files to read.
 *
 * On Linux, Node overlooks the limits of ancestor cgroups. Node may also report a cgroup's soft limit, which
 * this function ignores because the process is allowed to exceed it.
 */
function limitKnownToNode(): number {
  // Without a limit, Node returns 0, `undefined` or 2^64, depending on its version.
  const bytes = process.constrainedMemory();
  return bytes > 0 && !memoryReservations().includes(bytes) ? bytes : Number.POSITIVE_INFINITY;
}

/**
 * Estimates the capacity of V8's old generation, the part of the heap that holds long-lived data. It starts
 * from `heapLimitBytes`, the limit of the whole heap. If the Node `flags` set the young generation's size,
 * that is subtracted. If they set the old generation's size, that caps the result.
 */
export function oldSpaceBytes(heapLimitBytes: number, flags: string): number {
  const bytesOf = (space: string): number => {
    const given = flags.replaceAll("_", "-").matchAll(new RegExp(`--max-${space}-space-size=(\\d+)`, "g"));
    return Number([...given].at(-1)?.[1] ?? 0) * MIB;
  };
  return Math.min(heapLimitBytes - SEMI_SPACES * bytesOf("semi"), bytesOf("old") || heapLimitBytes);
}
