/** What a thread has spent its time on, by the kernel and by V8. */
import { readFileSync } from "node:fs";
import { type PerformanceEntry, PerformanceObserver, performance } from "node:perf_hooks";

/** Totals from an arbitrary start. */
export interface ThreadTimes {
  /** On a processor. */
  readonly runningMs: number;
  /** Ready to run, while other threads had the processors or the container's quota was spent. */
  readonly waitingMs: number;
}

export interface ThreadMeter {
  /** The total time that the event loop has not waited for events. */
  activeMs(): number;
  times(): ThreadTimes;
  /** The total of garbage collections. One is counted only at the end of its turn of the event loop. */
  collectingMs(): number;
  close(): void;
}

function times(): ThreadTimes {
  try {
    // With any other encoding, Node allocates buffers for each read.
    const [running = 0, waiting = 0] = readFileSync("/proc/thread-self/schedstat", "utf8")
      .split(" ")
      .map(Number);
    if (running > 0) return { runningMs: running / 1e6, waitingMs: waiting / 1e6 };
  } catch {
    // Only Linux has this file.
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
