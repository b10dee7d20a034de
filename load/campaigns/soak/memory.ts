/** Reads a node's live memory from outside. On a signal, probe.ts collects garbage in the node and prints the figures. */
import type { Child } from "../../lib/children.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { sourceFile } from "../../lib/paths.ts";

export interface Memory {
  /** The size of the heap, excluding `codeMiB`. */
  readonly heapMiB: number;
  /** The part of the heap that holds V8's bytecode, machine code and deoptimisation data. */
  readonly codeMiB: number;
  /** Buffers, which lie outside the heap. */
  readonly buffersMiB: number;
  /** Anonymous memory outside the heap: buffers, native libraries, and freed pages that the allocator keeps. */
  readonly outsideMiB: number;
  /** The number of active timers, sockets and requests. */
  readonly resources: number;
}

export const MEMORY_LINE = "memory after a collection";
const ANSWER_TIMEOUT_MS = 10_000;

/** Returns the Node.js options that load the memory probe into a node. */
export function probeArgs(): readonly string[] {
  return ["--expose-gc", "--import", sourceFile("load", "campaigns", "soak", "probe.ts")];
}

function memoryIn(line: string): Memory | undefined {
  return line.includes(MEMORY_LINE) ? (JSON.parse(line) as Memory) : undefined;
}

/** Reads the memory of a process that has loaded the probe. Rejects if it exits, or does not respond in time. */
export function memoryOf(child: Child): Promise<Memory> {
  const answered = child.waitForLine(memoryIn, ANSWER_TIMEOUT_MS, "it said what it holds");
  child.signal("SIGUSR2");
  return answered;
}

/** Reads the memory of a node that was started with the probe. Returns `null` if the node is paused or exits meanwhile. */
export async function askMemory(node: ClusterNode): Promise<Memory | null> {
  if (!node.running || node.paused) return null;
  return memoryOf(node.child).catch(() => null);
}
