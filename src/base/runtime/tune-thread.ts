/** Adjusts two defaults of Node in each thread that serves clients or stores messages. */
import { executionAsyncResource } from "node:async_hooks";

/**
 * A small buffer keeps its whole slab in memory, and the estimates of memory assume slabs of this size. Node 26 has
 * slabs of 64 KiB.
 */
const SLAB_BYTES = 8 * 1024;

/** The most memory that a slab occupies. Node 26 adds 64 bytes, to align its buffers. */
export const SLAB_BYTES_MAX = SLAB_BYTES + 64;

const pinnedTicks: object[] = [];

/**
 * Works around a V8 slowdown of `process.nextTick`, which makes an HTTP publish about 15% slower on Node 20.
 *
 * Node creates an internal object for each `nextTick` call. If no such object exists during a full garbage
 * collection, V8 discards their optimized layout (hidden class), and creates all later ones on a slow path.
 * Keeping one of the objects alive forever prevents that.
 */
function keepTickShape(): void {
  process.nextTick(() => pinnedTicks.push(executionAsyncResource()));
}

function useSmallSlabs(): void {
  Buffer.poolSize = SLAB_BYTES;
  // The size applies from the next slab on, so the current one is used up.
  while (Buffer.allocUnsafe(SLAB_BYTES / 4).buffer.byteLength > SLAB_BYTES_MAX);
}

export function tuneThread(): void {
  keepTickShape();
  useSmallSlabs();
}
