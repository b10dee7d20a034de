/** The memory that a node may use, by V8's flags, the container's limit and the budget that a host program gives it. */

import { totalmem } from "node:os";
import { getHeapStatistics } from "node:v8";
import { resourceLimits } from "node:worker_threads";
import { memoryLimit, memoryReservations } from "./cgroups.js";

const MIB = 1024 * 1024;
/** V8's young generation is three times `--max-semi-space-size`. */
export const SEMI_SPACES = 3;

/** The heap's part of the memory of a worker or a thread. The rest is for buffers, TLS and Node itself. */
export const HEAP_SHARE = 0.75;

interface Memory {
  readonly heapBytes: number;
  readonly totalBytes: number;
}

/** Each thread has its own copy of this module. */
let budget: Memory = { heapBytes: Number.POSITIVE_INFINITY, totalBytes: Number.POSITIVE_INFINITY };

/**
 * For a node in a thread, which shares the process's memory with its host. V8's flags hold for all threads and override a thread's own
 * limits (nodejs/node 43991), so its heap may be smaller than the one that it was given.
 */
export function limitMemory({ heapBytes, totalBytes }: Memory, hostFlags: string): void {
  const { maxOldGenerationSizeMb: old = 0, maxYoungGenerationSizeMb: young = 0 } = resourceLimits;
  // V8 rounds it up to a power of two.
  const semi = 2 ** Math.ceil(Math.log2(young / SEMI_SPACES));
  const limitBytes = getHeapStatistics().heap_size_limit;
  // A host may have changed NODE_OPTIONS since its start, so its flags count only if the limit shows an effect.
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

/** The limit of the container or of a control group above it, or else the machine's memory. */
export function containerBytes(): number {
  knownContainerBytes ??= Math.min(totalmem(), memoryLimit(), limitKnownToNode());
  return knownContainerBytes;
}

/** Node knows the limits of other systems too. On Linux it ignores parent groups, and takes a reservation for a limit. */
function limitKnownToNode(): number {
  // Without a limit Node gives 0, nothing or 2^64, depending on its version.
  const bytes = process.constrainedMemory();
  return bytes > 0 && !memoryReservations().includes(bytes) ? bytes : Number.POSITIVE_INFINITY;
}

/** V8's limit includes the young generation, which holds no state. It is a small part unless a flag has set one of the two sizes. */
export function oldSpaceBytes(heapLimitBytes: number, flags: string): number {
  const bytesOf = (space: string): number => {
    const given = flags.replaceAll("_", "-").matchAll(new RegExp(`--max-${space}-space-size=(\\d+)`, "g"));
    return Number([...given].at(-1)?.[1] ?? 0) * MIB;
  };
  return Math.min(heapLimitBytes - SEMI_SPACES * bytesOf("semi"), bytesOf("old") || heapLimitBytes);
}
