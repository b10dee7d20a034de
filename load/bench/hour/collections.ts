/**
 * Loaded into the hour's node with `--import`. It prints the span of each full garbage collection, from the start of its marking. The
 * node goes on between the steps of marking, so it logs no stall, but a message that needs several turns waits for a step in each.
 */
import { constants, type PerformanceEntry, PerformanceObserver } from "node:perf_hooks";
import { isMainThread } from "node:worker_threads";

let markingSinceMs: number | null = null;

function note(entry: PerformanceEntry): void {
  const { kind } = (entry as PerformanceEntry & { readonly detail: { readonly kind: number } }).detail;
  if (kind === constants.NODE_PERFORMANCE_GC_INCREMENTAL) markingSinceMs ??= entry.startTime;
  if (kind !== constants.NODE_PERFORMANCE_GC_MAJOR) return;
  const endMs = entry.startTime + entry.duration;
  const collection = {
    endAtMs: Math.round(Date.now() - (performance.now() - endMs)),
    ms: Math.round(endMs - (markingSinceMs ?? entry.startTime)),
  };
  markingSinceMs = null;
  console.log(JSON.stringify({ collection }));
}

if (isMainThread) new PerformanceObserver((list) => list.getEntries().forEach(note)).observe({ type: "gc" });
