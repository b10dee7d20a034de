/**
 * Works around a V8 slowdown of `process.nextTick`, which makes an HTTP publish about 15% slower on Node 20.
 *
 * Node creates an internal object for each `nextTick` call. If no such object exists during a full garbage
 * collection, V8 discards their optimized layout (hidden class), and creates all later ones on a slow path.
 * This module prevents that by keeping one of the objects alive forever.
 */
import { executionAsyncResource } from "node:async_hooks";

const pinnedTicks: object[] = [];

export function keepTickShape(): void {
  process.nextTick(() => pinnedTicks.push(executionAsyncResource()));
}
