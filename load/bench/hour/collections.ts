/**
 * Records the duration of each full garbage collection, from the start of its marking. Incremental marking causes no
 * single long stall, but it delays every event loop iteration that a message needs.
 */
import { constants, type PerformanceEntry, PerformanceObserver } from "node:perf_hooks";
import { isMainThread } from "node:worker_threads";
import type { Span } from "./run.ts";

export function watchCollections(onCollection: (collection: Span) => void): void {
  let markingSinceMs: number | null = null;
  const note = (entry: PerformanceEntry): void => {
    const { kind } = (entry as PerformanceEntry & { readonly detail: { readonly kind: number } }).detail;
    if (kind === constants.NODE_PERFORMANCE_GC_INCREMENTAL) markingSinceMs ??= entry.startTime;
    if (kind !== constants.NODE_PERFORMANCE_GC_MAJOR) return;
    const endMs = entry.startTime + entry.duration;
    onCollection({
      endAtMs: Math.round(Date.now() - (performance.now() - endMs)),
      ms: Math.round(endMs - (markingSinceMs ?? entry.startTime)),
    });
    markingSinceMs = null;
  };
  new PerformanceObserver((list) => list.getEntries().forEach(note)).observe({ type: "gc" });
}

// The node loads this file with `--import`.
if (isMainThread && process.argv.includes("serve"))
  watchCollections((collection) => console.log(JSON.stringify({ collection })));
