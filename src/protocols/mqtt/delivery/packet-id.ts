/** The number of valid packet identifiers, which range from 1 to 65,535 (MQTT 5.0, 2.2.1). */
export const PACKET_IDS = 65_535;

/**
 * Computes a message's MQTT packet identifier, from 1 to `packetIds`. `position` is the message's
 * cluster-wide sequence number.
 *
 * Every subscriber gets the same identifier, so they can share one encoded packet. Every node computes the
 * same identifier too, so it need not be replicated.
 */
export function packetIdOf(position: number, packetIds: number): number {
  return ((position - 1) % packetIds) + 1;
}
