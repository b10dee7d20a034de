/** From a destination's host to the IP addresses that may be dialled. */
import { isIP } from "node:net";
import { invalid } from "../../base/errors.js";
import { type Clock, systemClock } from "../../base/runtime/clock.js";
import { type Resolve, systemResolve } from "../../base/runtime/resolver.js";
import { type AddressCheck, createGuard } from "./guard.js";

export interface AddressParts {
  readonly guard: AddressCheck;
  readonly resolve: Resolve;
  readonly clock: Clock;
}

/** With the system's resolver and clock. */
export function systemAddresses(pushNetworks: readonly string[]): AddressParts {
  return { guard: createGuard(pushNetworks), resolve: systemResolve, clock: systemClock };
}

/** The guard allows none of a host's addresses. */
export class RefusedAddress extends Error {}

/** How long the making of a consumer waits for a name server. */
const CHECK_MS_MAX = 2_000;

/** The name or IP address. `URL` has rewritten every spelling of an address, such as 0x7f.1, as the usual one. */
export function hostOf(url: URL): string {
  return url.hostname.replace(/^\[(.*)\]$/, "$1");
}

/**
 * At least one address. Refused ones are left out, because a name in a local network often has a link-local address beside its usual
 * one. Rejects with `RefusedAddress`, or with the error of the look-up.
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
 * Tells an administrator at once that a destination would be refused; each connection is checked again. A name that has no address
 * now is accepted, since its service may not be deployed yet.
 */
export async function checkDestination(url: string, parts: AddressParts, field = "to"): Promise<void> {
  const host = hostOf(new URL(url));
  const error = await new Promise<unknown>((settle) => {
    const cancel = parts.clock.after(CHECK_MS_MAX, () => settle(null));
    allowedAddresses(host, parts).then(settle, settle).finally(cancel);
  });
  if (error instanceof RefusedAddress) throw invalid(`${field}: ${error.message}`);
}
