/** Tests how a packet id is derived from a message's position. */
import { expect, test } from "vitest";
import { PACKET_IDS, packetIdOf } from "../../../../src/protocols/mqtt/delivery/packet-id.ts";

test.each([
  [1, 1],
  [65_535, 65_535],
  [65_536, 1],
  [65_535 * 70_000, 65_535],
  [2 ** 52, ((2 ** 52 - 1) % 65_535) + 1],
])("position %i has packet id %i (never 0, MQTT-2.2.1-3)", (position, id) => {
  expect(packetIdOf(position, PACKET_IDS)).toBe(id);
});
