/**
 * Keeps `process.nextTick` fast by keeping one tick object alive. Otherwise, a full garbage collection with
 * no tick pending discards the hidden class of Node's tick objects, and V8 creates all later ones on its slow
 * path. That slows an HTTP publish by about 15% on Node 20.
 */
import { executionAsyncResource } from "node:async_hooks";

const pinnedTicks: object[] = [];

export function keepTickShape(): void {
  process.nextTick(() => pinnedTicks.push(executionAsyncResource()));
}
