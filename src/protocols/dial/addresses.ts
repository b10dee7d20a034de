/** Resolves the host of an outbound connection to the IP addresses that the node is allowed to connect to. */
import { isIP } from "node:net";
import { invalid } from "../../base/errors.ts";
import { type Clock, systemClock } from "../../base/runtime/clock.ts";
import { type ResolveHost, systemResolve } from "../../base/runtime/resolver.ts";
import { type AddressCheck, createGuard } from "./guard.ts";

export interface AddressParts {
  readonly guard: AddressCheck;
  readonly resolve: ResolveHost;
  readonly clock: Clock;
}

/** Returns `AddressParts` that use the system's DNS resolver and clock, and allow the given networks. */
export function systemAddresses(pushNetworks: readonly string[]): AddressParts {
  return { guard: createGuard(pushNetworks), resolve: systemResolve, clock: systemClock };
}

/** Thrown when none of a host's IP addresses is allowed for outbound connections. */
export class RefusedAddress extends Error {}

/** The timeout for the DNS lookup that checks a destination when a consumer is created. */
const CHECK_MS_MAX = 2_000;

/**
 * Returns the URL's host name or IP address, without IPv6 brackets. `URL` has already normalized unusual
 * spellings of an address, such as 0x7f.1.
 */
export function hostnameOf(url: URL): string {
  return url.hostname.replace(/^\[(.*)\]$/, "$1");
}

/**
 * Resolves a host and returns its allowed IP addresses, of which there is at least one. Forbidden addresses
 * are skipped, because a name in a local network often also has a link-local address. Rejects with
 * `RefusedAddress` if none is allowed, or with the DNS error.
 */
export async function allowedAddresses(
  host: string,
  { guard, resolve }: AddressParts,
): Promise<readonly string[]> {
  const found = isIP(host) === 0 ? await resolve(host) : [host];
  const allowed = found.filter((address) => guard(address) === null);
  if (allowed.length === 0) throw new RefusedAddress(guard(found[0] ?? "") ?? "");
  return allowed;
}

/**
 * Throws `invalid_request` if the destination has only forbidden addresses, so that an administrator finds
 * out when configuring it. Each connection is checked again later. A name that does not resolve is accepted,
 * because its service may not be deployed yet.
 */
export async function checkDestination(url: string, parts: AddressParts, field = "to"): Promise<void> {
  const host = hostnameOf(new URL(url));
  const error = await new Promise<unknown>((settle) => {
    const cancel = parts.clock.after(CHECK_MS_MAX, () => settle(null));
    allowedAddresses(host, parts).then(settle, settle).finally(cancel);
  });
  if (error instanceof RefusedAddress) throw invalid(`${field}: ${error.message}`);
}
