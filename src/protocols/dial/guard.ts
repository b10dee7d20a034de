/** Decides which IP addresses a webhook or a bridge may connect to. This module does no I/O. */
import { isIP } from "node:net";
import { ADDRESS_CLASSES, type AddressClass, inNetworks } from "../../config/networks.ts";

/**
 * Returns `null` if connecting to the IP address is allowed, or else a message with the reason and the fix.
 */
export type AddressCheck = (address: string) => string | null;

const isLinkLocal = inNetworks(["169.254.0.0/16", "fe80::/10"]);
/** Matches the cloud metadata services that are not link-local. They serve an instance's credentials. */
const isMetadata = inNetworks([
  "100.100.100.200", // Alibaba Cloud's metadata service
  "168.63.129.16", // Azure's platform service for virtual machines
  "192.0.0.192", // Oracle Cloud's metadata service
  "fd00:c1::a9fe:a9fe", // Oracle Cloud's metadata service over IPv6
  "fd00:ec2::/32", // AWS's metadata service over IPv6
  "fd20:ce::254", // Google Cloud's metadata service over IPv6
  "fd00:42::42", // Scaleway's metadata service over IPv6
  "fd00:a9fe:a9fe::1", // Akamai's metadata service over IPv6
]);
/** Matches loopback addresses, and the unspecified addresses, which also reach the local host. */
const isLoopback = inNetworks(["127.0.0.0/8", "0.0.0.0", "::1", "::"]);
/**
 * Matches private addresses. This includes the carrier-grade NAT, benchmarking and documentation ranges,
 * because VPNs and container networks use them.
 */
const isPrivate = inNetworks([
  ...["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "198.18.0.0/15"],
  ...["192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24"],
  ...["fc00::/7", "fec0::/10", "2001:db8::/32", "64:ff9b:1::/48"],
]);
const isReservedV4 = inNetworks(["0.0.0.0/8", "192.0.0.0/24", "224.0.0.0/3"]);
const isGlobalV6 = inNetworks(["2000::/3"]);

function classOf(address: string): AddressClass | "reserved" {
  if (isLoopback(address)) return "loopback";
  if (isPrivate(address)) return "private";
  return (isIP(address) === 4 ? !isReservedV4(address) : isGlobalV6(address)) ? "public" : "reserved";
}

/** Returns the 16 bytes of an IPv6 address. */
function bytesOf(address: string): Buffer {
  // Normalize with `URL`, which converts a trailing dotted IPv4 part into two hexadecimal groups.
  const halves = new URL(`http://[${address}]`).hostname.slice(1, -1).split("::");
  const [front = [], back = []] = halves.map((half) => (half === "" ? [] : half.split(":")));
  const groups = [...front, ...Array<string>(8 - front.length - back.length).fill("0"), ...back];
  return Buffer.from(groups.map((group) => group.padStart(4, "0")).join(""), "hex");
}

/**
 * Matches IPv6 addresses that are aliases of the IPv4 address in their last four bytes: IPv4-mapped (RFC
 * 4291) and NAT64 (RFC 6052).
 */
const isAlias = inNetworks(["::ffff:0:0/96", "64:ff9b::/96"]);
/** Matches IPv4-compatible (RFC 4291) and IPv4-translated (RFC 2765) IPv6 addresses. */
const endsInV4 = inNetworks(["::/96", "::ffff:0:0:0/96"]);
const isLocalNat64 = inNetworks(["64:ff9b:1::/48"]);
const is6to4 = inNetworks(["2002::/16"]);
const isTeredo = inNetworks(["2001::/32"]);

/**
 * Returns the IPv4 addresses embedded in an IPv6 address, to which a tunnel or translator may route the
 * connection.
 */
function embeddedIn(address: string): readonly string[] {
  const bytes = bytesOf(address);
  const at = (...places: number[]): string => places.map((place) => bytes[place]).join(".");
  const last = at(12, 13, 14, 15);
  // Try every NAT64 prefix length that a network operator may choose: 96, 64, 56 or 48 bits (RFC 6052, 2.2).
  const translated = [last, at(9, 10, 11, 12), at(7, 9, 10, 11), at(6, 7, 9, 10)];
  const isIsatap = (bytes.readUInt32BE(8) & 0xfcff_ffff) === 0x5efe;
  const found = [
    ...(isLocalNat64(address) ? translated : []),
    ...(isAlias(address) || endsInV4(address) || isIsatap ? [last] : []),
    ...(is6to4(address) ? [at(2, 3, 4, 5)] : []),
    ...(isTeredo(address) ? [[...bytes.subarray(12)].map((byte) => byte ^ 0xff).join(".")] : []),
  ];
  // Drop extracted IPv4 addresses of the form 0.x.x.x. They are only the zero bytes of an IPv6 address such
  // as ::1, not real addresses.
  return found.filter((embedded) => !embedded.startsWith("0."));
}

/**
 * Creates the function that decides whether a webhook or bridge may connect to an IP address. `allowed` comes
 * from `--push-networks`, and lists networks such as "10.0.0.0/8" or kinds of address such as "private".
 */
export function createGuard(allowed: readonly string[]): AddressCheck {
  const isNamed = inNetworks(allowed);
  const classes = new Set<string>(ADDRESS_CLASSES.filter((name) => allowed.includes(name)));
  return (written) => {
    const address = written.replace(/%.*/, "");
    if (isIP(address) === 0) return "the host has no IP address";
    const embedded = isIP(address) === 6 ? embeddedIn(address) : [];
    if ([address, ...embedded].some((it) => isLinkLocal(it) || isMetadata(it)))
      return `${address} is a link-local or cloud metadata address, which is never called; give the endpoint another address`;
    const reached = embedded.length > 0 && isAlias(address) ? embedded : [address, ...embedded];
    const refused = reached.find((it) => !isNamed(it) && !classes.has(classOf(it)));
    if (refused === undefined || isNamed(address)) return null;
    return `${address} is a ${classOf(refused)} address, which --push-networks does not allow; add it to that setting on every node`;
  };
}
