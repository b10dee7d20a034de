/**
 * Determines the memory available to a node from V8's flags, the container's limit, `--memory` and the budget
 * set by an embedding application.
 */

import { totalmem } from "node:os";
import { getHeapStatistics } from "node:v8";
import { getEnvironmentData, resourceLimits, setEnvironmentData } from "node:worker_threads";
import { type MemoryBounds, memoryBounds } from "../limits/memory.ts";
import { memoryLimit, memoryReservations } from "./cgroups.ts";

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
 *
 * The node may get less heap than `heapBytes`, because a flag such as `--max-old-space-size` on that
 * application also applies to its threads (nodejs/node issue 43991). Pass the application's Node.js flags as
 * `hostFlags`.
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

/** Returns the sizes of caches and buffers that suit the memory of this process or thread. */
export function givenBounds(): MemoryBounds {
  return memoryBounds(givenMemory().totalBytes);
}

/** The key of `--memory` in the data that new threads inherit. */
const CHOSEN_BYTES = "jangada.memory";

/** Applies `--memory` to this thread and to those that it starts later. `null` means no limit. */
export function chooseMemory(bytes: number | null): void {
  setEnvironmentData(CHOSEN_BYTES, bytes ?? Number.POSITIVE_INFINITY);
}

/** Caches `enforcedBytes`, which reads several files. */
let knownEnforcedBytes: number | undefined;

/** Returns the lowest of the machine's memory, and the limits of the container and its ancestor cgroups. */
function enforcedBytes(): number {
  knownEnforcedBytes ??= Math.min(totalmem(), memoryLimit(), limitKnownToNode());
  return knownEnforcedBytes;
}

/** Returns the lower of `--memory` and `enforcedBytes`. */
export function containerBytes(): number {
  return Math.min(enforcedBytes(), Number(getEnvironmentData(CHOSEN_BYTES) ?? Number.POSITIVE_INFINITY));
}

/** The key of the number of the node's processes in the data that new threads inherit. */
const PROCESSES = "jangada.processes";

/** Tells this thread, and those that it starts later, how many processes share `containerBytes`. */
export function shareMemory(processes: number): void {
  setEnvironmentData(PROCESSES, processes);
}

/** Returns this process's part of `containerBytes`. */
export function processBytes(): number {
  return containerBytes() / Number(getEnvironmentData(PROCESSES) ?? 1);
}

/**
 * Returns the process's memory limit as Node.js reports it, or `Infinity` if there is none. A soft limit
 * counts as none, because the process may exceed it.
 *
 * This works outside Linux too. On Linux it is not enough by itself, because Node.js overlooks limits set on
 * parent cgroups.
 */
function limitKnownToNode(): number {
  // Without a limit, Node returns 0, `undefined` or 2^64, depending on its version.
  const bytes = process.constrainedMemory();
  return bytes > 0 && !memoryReservations().includes(bytes) ? bytes : Number.POSITIVE_INFINITY;
}

/**
 * Estimates how much of the JavaScript heap can hold long-lived data (V8's old generation). `heapLimitBytes`
 * is the size of the whole heap. `flags` are the Node.js flags, such as `--max-old-space-size`, that decide
 * how it is divided.
 */
export function oldSpaceBytes(heapLimitBytes: number, flags: string): number {
  const bytesOf = (space: string): number => {
    const given = flags.replaceAll("_", "-").matchAll(new RegExp(`--max-${space}-space-size=(\\d+)`, "g"));
    return Number([...given].at(-1)?.[1] ?? 0) * MIB;
  };
  return Math.min(heapLimitBytes - SEMI_SPACES * bytesOf("semi"), bytesOf("old") || heapLimitBytes);
}
