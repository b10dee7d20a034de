/** The number of valid packet identifiers, which range from 1 to 65,535 (MQTT 5.0, 2.2.1). */
export const PACKET_IDS = 65_535;

/**
 * Derives a packet identifier from a message's position. The result is the same for every subscriber, so they
 * can share the encoded packet, and on every node, so it does not have to be replicated.
 */
export function packetIdOf(position: number, packetIds: number): number {
  return ((position - 1) % packetIds) + 1;
}
