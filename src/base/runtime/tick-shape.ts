/**
 * Keeps `process.nextTick` fast. A full garbage collection while no tick is pending drops the hidden class of Node's tick objects, and V8 then builds
 * every later one on its slow path. That costs an HTTP publish about 15% on Node 20. One tick object that stays alive keeps the class.
 */
import { executionAsyncResource } from "node:async_hooks";

const kept: object[] = [];

export function keepTickShape(): void {
  process.nextTick(() => kept.push(executionAsyncResource()));
}
