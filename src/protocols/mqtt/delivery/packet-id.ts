/** Identifiers are 1 to 65,535 (MQTT 5.0, 2.2.1). */
export const PACKET_IDS = 65_535;

/**
 * The derived identifier of a delivery of the message at this position. It is the same for every subscriber, so it stands in shared bytes, and on
 * every node, so no node has to tell another.
 */
export function packetIdOf(position: number, packetIds: number): number {
  return ((position - 1) % packetIds) + 1;
}
