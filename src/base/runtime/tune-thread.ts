/** Adjusts Node's allocation of small buffers, in each thread that serves clients or stores messages. */

/**
 * A small buffer keeps its whole slab in memory, and the estimates of memory assume slabs of this size. Node's own
 * slabs have 64 KiB.
 */
const SLAB_BYTES = 8 * 1024;

/** The most memory that a slab occupies. Node adds 64 bytes, to align its buffers. */
export const SLAB_BYTES_MAX = SLAB_BYTES + 64;

export function tuneThread(): void {
  Buffer.poolSize = SLAB_BYTES;
  // The size applies from the next slab on, so the current one is used up.
  while (Buffer.allocUnsafe(SLAB_BYTES / 4).buffer.byteLength > SLAB_BYTES_MAX);
}
