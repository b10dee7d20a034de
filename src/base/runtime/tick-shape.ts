/**
 * Works around a V8 slowdown of `process.nextTick`, which costs an HTTP publish about 15% on Node 20. Node
 * creates an internal object for each `nextTick` call. If none is alive during a full garbage collection, V8
 * discards their hidden class, and creates all later ones on a slow path. This array keeps one alive forever.
 */
import { executionAsyncResource } from "node:async_hooks";

const pinnedTicks: object[] = [];

export function keepTickShape(): void {
  process.nextTick(() => pinnedTicks.push(executionAsyncResource()));
}
