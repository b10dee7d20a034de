/**
 * Parses and matches the IP addresses and CIDR networks in settings: `10.0.0.7`, `10.0.0.0/24`, `fd00::/8`.
 */
import { BlockList, isIP } from "node:net";

type Family = "ipv4" | "ipv6";

/**
 * Keywords that stand for whole classes of IP addresses. src/protocols/dial/guard.ts defines their ranges.
 */
export const ADDRESS_CLASSES = ["public", "private", "loopback"] as const;
export type AddressClass = (typeof ADDRESS_CLASSES)[number];

function familyOf(address: string): Family {
  return address.includes(":") ? "ipv6" : "ipv4";
}

function subnetOf(text: string): [address: string, bits: number, family: Family] | null {
  const [, address = "", written] = /^\[?([\da-f.:]+)\]?(?:\/(\d{1,3}))?$/i.exec(text) ?? [];
  const bitsMax = isIP(address) === 4 ? 32 : 128;
  const bits = Number(written ?? bitsMax);
  return isIP(address) !== 0 && bits <= bitsMax ? [address, bits, familyOf(address)] : null;
}

export function isNetwork(text: string): boolean {
  return subnetOf(text) !== null;
}

/**
 * Returns a predicate for whether an IP address is in one of the networks. `::ffff:10.0.0.7` counts as
 * `10.0.0.7`.
 */
export function inNetworks(networks: readonly string[]): (address: string) => boolean {
  const list = new BlockList();
  for (const subnet of networks.map(subnetOf)) if (subnet !== null) list.addSubnet(...subnet);
  return (address) => isIP(address) !== 0 && list.check(address, familyOf(address));
}
