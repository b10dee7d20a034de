/**
 * Forces garbage collection before the kernel would kill the process for exceeding its memory limit. V8 is
 * unaware of the container's limit: it lets 64 MiB of unreachable buffers accumulate in each thread, and
 * keeps freed heap pages. Also reports how much memory the process uses, and collects the garbage that a
 * burst has left in an idle node.
 */
import { readFileSync } from "node:fs";
import { performance } from "node:perf_hooks";
import { getHeapSpaceStatistics, getHeapStatistics } from "node:v8";
import type { Cancel, Clock } from "./clock.ts";

const MIB = 1024 * 1024;
/**
 * Garbage collection may be forced once the process is within this many bytes of its memory limit. On a small
 * node, the margin is reduced to 30% of the limit (`MARGIN_RATIO_MAX`).
 *
 * A margin is needed because real use can exceed the last measurement. That measurement omits memory-mapped
 * files, and anything allocated since.
 */
const MARGIN_BYTES = 72 * MIB;
const MARGIN_RATIO_MAX = 0.3;
/**
 * The fastest rate at which the process is assumed to allocate memory, reached for example when many
 * subscribers replay large messages. It determines how often memory use is checked: the next check comes before the
 * free memory could run out at this rate.
 */
const GROWTH_BYTES_PER_MS = MIB / 2;
const PERIOD_MS_MIN = 20;
const PERIOD_MS_MAX = 30_000;
/**
 * The minimum amount of garbage, as a fraction of the memory limit, that justifies pausing the thread for a
 * collection.
 */
const GARBAGE_RATIO_MIN = 1 / 64;
/**
 * More garbage is tolerated while it is below this fraction of the free memory. A busy node would otherwise spend most
 * of its time in collections as soon as it enters the margin.
 */
const GARBAGE_PER_FREE = 1 / 3;

/**
 * A compaction stops the thread for as long as several collections, and the gaps that it closes grow slowly. So the
 * next one waits for this many times its duration, or a node near its limit would do little else.
 */
const COMPACTION_PAUSE_RATIO = 10;

/** Callers that ask more often get the previous measurement. */
const MEASURED_EVERY_MS = 5;

export interface MemoryPorts {
  /** Returns the process's resident memory, excluding file-backed pages, which the kernel can reclaim. */
  usedBytes(): number;
  /** Returns the size of this thread's objects and buffers, including uncollected garbage. */
  allocatedBytes(): number;
  /** Collects all garbage and compacts the heap, in a later turn of the event loop. */
  collect(): Promise<unknown>;
  /** Collects the garbage among the young objects, which is much faster than a full collection. */
  readonly collectYoung?: () => void;
  /** Collects all garbage before it returns. It exists only in a process that was started with `--expose-gc`. */
  readonly collectNow?: (() => void) | undefined;
}

export interface MemoryGuard {
  /**
   * Measures the memory if that is due, and collects garbage if necessary. Call it between the steps of long work,
   * because a burst can fill the margin within one turn of the event loop, before any timer runs. Returns the
   * memory that was free at the last measurement.
   */
  readonly check: () => number;
  readonly stop: Cancel;
}

/** Starts monitoring the process's memory. It collects garbage to stay below `limitBytes`. */
export function guardMemory(clock: Clock, limitBytes: number, ports: MemoryPorts = SYSTEM): MemoryGuard {
  const markBytes = limitBytes - Math.min(MARGIN_BYTES, MARGIN_RATIO_MAX * limitBytes);
  let leastBytes = Number.POSITIVE_INFINITY;
  let usedBytes = 0;
  let measureAtMs = 0;
  let isStopped = false;
  let needsCompaction = false;
  let compactAtMs = 0;
  const needsCollection = (): boolean => {
    usedBytes = ports.usedBytes();
    const allocatedBytes = ports.allocatedBytes();
    leastBytes = Math.min(leastBytes, allocatedBytes);
    const garbageBytesMax = Math.max(
      GARBAGE_RATIO_MIN * limitBytes,
      GARBAGE_PER_FREE * (limitBytes - usedBytes),
    );
    return usedBytes > markBytes && allocatedBytes - leastBytes > garbageBytesMax;
  };
  /** Measures the memory, and collects garbage at once if that is needed and possible. The timer does the rest. */
  const measure = (): void => {
    if (!needsCollection()) return;
    if (ports.collectNow !== undefined) {
      ports.collectYoung?.();
      if (!needsCollection()) return;
      ports.collectNow();
      leastBytes = ports.allocatedBytes();
      usedBytes = ports.usedBytes();
    }
    // The gaps in a heap that is never compacted can take a fifth of it.
    const mayCompact = usedBytes > (markBytes + limitBytes) / 2 && clock.monotonicMs() >= compactAtMs;
    needsCompaction = ports.collectNow === undefined || mayCompact;
  };
  const safeForMs = (): number => Math.min(PERIOD_MS_MAX, (markBytes - usedBytes) / GROWTH_BYTES_PER_MS);
  const checkByTimer = async (): Promise<void> => {
    measure();
    if (needsCompaction) {
      const startMs = clock.monotonicMs();
      await ports.collect();
      compactAtMs = startMs + (1 + COMPACTION_PAUSE_RATIO) * (clock.monotonicMs() - startMs);
      needsCompaction = false;
      leastBytes = ports.allocatedBytes();
    }
    if (!isStopped) cancel = clock.after(Math.max(PERIOD_MS_MIN, safeForMs()), () => void checkByTimer());
  };
  const check = (): number => {
    if (clock.monotonicMs() >= measureAtMs) {
      measure();
      measureAtMs = clock.monotonicMs() + Math.max(MEASURED_EVERY_MS, safeForMs());
    }
    return limitBytes - usedBytes;
  };
  let cancel = clock.after(0, () => void checkByTimer());
  return {
    check,
    stop() {
      isStopped = true;
      cancel();
    },
  };
}

/**
 * A thread is idle once it has been busy for less than `busyRatio` of `periods` consecutive periods. By then,
 * the message store has emptied its caches.
 */
const IDLE = { periodMs: 10_000, periods: 3, busyRatio: 0.1 } as const;
/** The growth in allocated memory that justifies a collection in an idle thread. */
const IDLE_GROWTH_BYTES_MIN = 32 * MIB;
/** A larger heap is left to V8's incremental collection, because a forced one would pause it for too long. */
const IDLE_HEAP_BYTES_MAX = 96 * MIB;

interface IdlePorts extends Pick<MemoryPorts, "allocatedBytes" | "collect"> {
  /** Returns the total time for which this thread's event loop has been busy. */
  busyMs(): number;
  heapBytes(): number;
}

/**
 * Collects garbage once when the thread has become idle after a burst. V8 collects in response to allocation,
 * so an idle thread would keep the burst's buffers for minutes.
 */
export function collectWhenIdle(clock: Clock, ports: IdlePorts = SYSTEM): Cancel {
  let leastBytes = ports.allocatedBytes();
  let busyMs = ports.busyMs();
  let idlePeriods = 0;
  // Collect at most once after each busy period, so that a steady light load is not paused again and again.
  let wasBusy = false;
  const check = async (): Promise<void> => {
    const previousMs = busyMs;
    busyMs = ports.busyMs();
    idlePeriods = busyMs - previousMs < IDLE.busyRatio * IDLE.periodMs ? idlePeriods + 1 : 0;
    wasBusy ||= idlePeriods === 0;
    if (!wasBusy || idlePeriods < IDLE.periods || ports.heapBytes() > IDLE_HEAP_BYTES_MAX) return;
    leastBytes = Math.min(leastBytes, ports.allocatedBytes());
    if (ports.allocatedBytes() - leastBytes < IDLE_GROWTH_BYTES_MIN) return;
    wasBusy = false;
    await ports.collect();
    leastBytes = ports.allocatedBytes();
  };
  return clock.every(IDLE.periodMs, () => void check());
}

/** The slots of each array with which the young generation is filled. A slot has at least four bytes. */
const FILLER_SLOTS = 1024;
/** Holds the last such array, so that the compiler cannot leave the allocation out. */
const filler: { slots: unknown[] } = { slots: [] };

const SYSTEM: MemoryPorts & IdlePorts = {
  busyMs: () => performance.eventLoopUtilization().active,
  heapBytes: () => getHeapStatistics().used_heap_size,
  usedBytes() {
    try {
      const [, kib] = /^RssAnon:\s+(\d+)/m.exec(readFileSync("/proc/self/status", "utf8")) ?? [];
      // gVisor does not tell anonymous memory from mapped files.
      return kib === undefined ? process.memoryUsage.rss() : 1024 * Number(kib);
    } catch {
      // Report zero memory use if /proc/self/status cannot be read, as on systems other than Linux. The
      // figure is not needed there, because only Linux kills a process at its memory limit.
      return 0;
    }
  },
  allocatedBytes() {
    const { used_heap_size: heap, external_memory: buffers } = getHeapStatistics();
    return heap + buffers;
  },
  /**
   * Fills the young generation, because Node has no call that collects only that. Chunks from sockets take almost none
   * of it, so they would otherwise pile up until a full collection.
   */
  collectYoung() {
    const young = getHeapSpaceStatistics().find(({ space_name: name }) => name === "new_space");
    for (let bytes = 0; bytes <= (young?.space_available_size ?? 0); bytes += 4 * FILLER_SLOTS)
      filler.slots = new Array(FILLER_SLOTS);
  },
  collectNow: (globalThis as { gc?: () => void }).gc,
  /**
   * Forces a garbage collection through an in-process inspector session. It opens no port and, unlike
   * `--expose-gc`, needs no startup flag.
   */
  async collect() {
    try {
      const session = new (await import("node:inspector/promises")).Session();
      session.connect();
      await session
        .post("HeapProfiler.collectGarbage")
        .finally(() => setImmediate(() => session.disconnect()));
    } catch {
      // Skip the forced garbage collection if Node was built without the inspector module, which is needed to
      // trigger it.
    }
  },
};
