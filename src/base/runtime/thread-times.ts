/** Measures a thread's CPU, wait and garbage collection time, as reported by the kernel and V8. */
import { readFileSync } from "node:fs";
import { type PerformanceEntry, PerformanceObserver, performance } from "node:perf_hooks";

/** A thread's cumulative scheduler times, counted from an arbitrary origin. */
export interface ThreadTimes {
  /** The total time that the thread has spent running on a CPU. */
  readonly runningMs: number;
  /**
   * The time spent runnable but not running, because other threads had the CPUs or the container's CPU quota
   * was exhausted.
   */
  readonly waitingMs: number;
}

export interface ThreadMeter {
  /** Returns the total time that the event loop has been busy, as opposed to waiting for events. */
  activeMs(): number;
  times(): ThreadTimes;
  /**
   * Returns the total time spent in garbage collection. A collection is included only after the event loop
   * turn in which it ran.
   */
  collectingMs(): number;
  close(): void;
}

function times(): ThreadTimes {
  try {
    // Read as UTF-8, because with any other encoding Node allocates buffers for each read.
    const [running = 0, waiting = 0] = readFileSync("/proc/thread-self/schedstat", "utf8")
      .split(" ")
      .map(Number);
    if (running > 0) return { runningMs: running / 1e6, waitingMs: waiting / 1e6 };
  } catch {
    // Only Linux has the schedstat file. Fall back to the CPU time of the whole process.
  }
  const { user, system } = process.cpuUsage();
  return { runningMs: (user + system) / 1_000, waitingMs: 0 };
}

export function systemThreadMeter(): ThreadMeter {
  let collectingMs = 0;
  const count = (entries: readonly PerformanceEntry[]): number => {
    for (const { duration } of entries) collectingMs += duration;
    return collectingMs;
  };
  const observer = new PerformanceObserver((list) => count(list.getEntries()));
  observer.observe({ type: "gc" });
  return {
    activeMs: () => performance.eventLoopUtilization().active,
    times,
    collectingMs: () => count(observer.takeRecords()),
    close: () => observer.disconnect(),
  };
}
