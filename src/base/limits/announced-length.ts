/**
 * Limits the memory that a client can make the node allocate by announcing a large message, in an HTTP
 * `Content-Length` or an MQTT Remaining Length, without sending it.
 */

/** The node allocates the announced length only if that is at most this many times the bytes received so far. */
const LENGTH_PER_RECEIVED_MAX = 16;

/**
 * Returns whether enough has arrived to allocate the announced length at once, which saves copies. Before that, the
 * buffer doubles, because a client could otherwise cause large allocations, and their collection, with headers alone.
 */
export function mayAllocateWhole(announcedBytes: number, receivedBytes: number): boolean {
  return announcedBytes <= LENGTH_PER_RECEIVED_MAX * receivedBytes;
}
