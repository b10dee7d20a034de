/**
 * Notes the span of each full garbage collection, from the start of its marking. A process goes on between the steps of marking, so it
 * shows no stall, but a message that needs several turns waits for a step in each.
 */
import { constants, type PerformanceEntry, PerformanceObserver } from "node:perf_hooks";
import { isMainThread } from "node:worker_threads";
import type { Span } from "./run.js";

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
