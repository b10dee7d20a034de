/** Decides when the buffer for a packet or a request body gets the whole length that its header announces. */

/** A buffer is at most this many times as large as the data that has arrived. */
const LENGTH_PER_RECEIVED_MAX = 16;

/**
 * Returns whether enough has arrived to allocate the announced length at once, which saves copies. Before that, the
 * buffer doubles, because a client could otherwise cause large allocations, and their collection, with headers alone.
 */
export function mayAllocateWhole(announcedBytes: number, receivedBytes: number): boolean {
  return announcedBytes <= LENGTH_PER_RECEIVED_MAX * receivedBytes;
}
