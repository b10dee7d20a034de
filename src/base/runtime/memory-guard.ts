/**
 * Collects a thread's garbage before the kernel kills the process for it. V8 does not know the container's limit: it lets 64 MiB of dead
 * buffers gather in each thread, and keeps freed pages of its heap.
 */
import { readFileSync } from "node:fs";
import { getHeapStatistics } from "node:v8";
import type { Cancel, Clock } from "./clock.js";

const MIB = 1024 * 1024;
/** For the program's own files, and for what is allocated between two looks. */
const MARGIN_BYTES = 72 * MIB;
const MARGIN_SHARE_MAX = 0.3;
/** As fast as a backup makes garbage. The guard looks again before that could use up the room. */
const GROWTH_BYTES_PER_MS = MIB / 4;
const PERIOD_MS_MIN = 20;
const PERIOD_MS_MAX = 30_000;
/** A collection stops the thread, and is not worth it for less than this share of the limit. */
const GARBAGE_SHARE_MIN = 1 / 32;

export interface MemoryPorts {
  /** Of the process, without the pages of files, which the kernel takes back. */
  usedBytes(): number;
  /** Objects and buffers of this thread, alive or not. */
  allocatedBytes(): number;
  collect(): Promise<unknown>;
}

export function guardMemory(clock: Clock, limitBytes: number, ports: MemoryPorts = SYSTEM): Cancel {
  const markBytes = limitBytes - Math.min(MARGIN_BYTES, MARGIN_SHARE_MAX * limitBytes);
  let leastBytes = Number.POSITIVE_INFINITY;
  let isStopped = false;
  const look = async (): Promise<void> => {
    const roomBytes = markBytes - ports.usedBytes();
    const allocatedBytes = ports.allocatedBytes();
    leastBytes = Math.min(leastBytes, allocatedBytes);
    if (roomBytes < 0 && allocatedBytes - leastBytes > GARBAGE_SHARE_MIN * limitBytes) {
      await ports.collect();
      leastBytes = ports.allocatedBytes();
    }
    const waitMs = Math.min(PERIOD_MS_MAX, Math.max(PERIOD_MS_MIN, roomBytes / GROWTH_BYTES_PER_MS));
    if (!isStopped) cancel = clock.after(waitMs, () => void look());
  };
  let cancel = clock.after(0, () => void look());
  return () => {
    isStopped = true;
    cancel();
  };
}

const SYSTEM: MemoryPorts = {
  usedBytes() {
    try {
      return 1024 * Number(/^RssAnon:\s+(\d+)/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1] ?? 0);
    } catch {
      // Only Linux has this file, and only Linux kills.
      return 0;
    }
  },
  allocatedBytes() {
    const { used_heap_size: heap, external_memory: buffers } = getHeapStatistics();
    return heap + buffers;
  },
  /** A session within the thread opens no port, and unlike `--expose-gc` it needs no option at the start. */
  async collect() {
    try {
      const session = new (await import("node:inspector/promises")).Session();
      session.connect();
      await session
        .post("HeapProfiler.collectGarbage")
        .finally(() => setImmediate(() => session.disconnect()));
    } catch {
      // Node can be built without its inspector.
    }
  },
};
