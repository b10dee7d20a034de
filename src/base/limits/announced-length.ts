/**
 * Limits the memory that a client can make the node allocate by announcing a large message, in an HTTP
 * `Content-Length` or an MQTT Remaining Length, without sending it.
 */

/** A message gets its full-size buffer once 1/16 of it has arrived, so a 16 MiB upload must first send 1 MiB. */
const LENGTH_PER_RECEIVED_MAX = 16;

/**
 * Returns whether enough has arrived to allocate the announced length at once, which saves copies. Before that, the
 * buffer doubles, because a client could otherwise cause large allocations, and their collection, with headers alone.
 */
export function mayAllocateWhole(announcedBytes: number, receivedBytes: number): boolean {
  return announcedBytes <= LENGTH_PER_RECEIVED_MAX * receivedBytes;
}
