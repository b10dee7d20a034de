/**
 * Resolves the host names of external servers, such as webhooks, login services and token issuers. It uses
 * the system resolver, including its hosts file and search domains.
 *
 * A lookup cannot be cancelled, and blocks a thread of the pool that also writes the Raft log. Node lets
 * lookups use half of that pool, two threads by default. This module runs only one lookup at a time, so that
 * a hanging DNS server leaves a thread free to resolve Raft peers.
 */
import { lookup } from "node:dns/promises";
import { isIP, type LookupFunction } from "node:net";
import { LRUCache } from "lru-cache";
import { type Clock, systemClock } from "./clock.ts";

/**
 * Resolves a host name to its IP addresses, or rejects. It has no timeout. `isUrgent` prioritizes a lookup
 * that a client is waiting for.
 */
export type ResolveHost = (name: string, isUrgent?: boolean) => Promise<readonly string[]>;

/** How long to wait for a DNS lookup before falling back to the name's previous result. */
const LOOKUP_TIMEOUT_MS = 1_000;
/** The maximum number of cached host names, and of pending lookups. */
const NAMES_MAX = 20_000;

interface Known {
  readonly addresses: readonly string[] | null;
  readonly wasSlow: boolean;
}

/**
 * Wraps `resolve` so that only one lookup runs at a time. Concurrent callers for the same name share a
 * lookup.
 */
export function oneAtATime(resolve: ResolveHost, clock: Clock): ResolveHost {
  const known = new LRUCache<string, Known>({ maxSize: NAMES_MAX, sizeCalculation: () => 1 });
  const asked = new Map<string, Promise<readonly string[]>>();
  const waiting = new Map<string, () => void>();
  const urgent = new Set<string>();
  let isBusy = false;

  function beginNext(): void {
    const names = [...urgent, ...waiting.keys()].filter((it) => waiting.has(it));
    // Choose the next host name to look up, and prefer one that was not slow last time. Lookups run one at a
    // time, so a name whose DNS server hangs would otherwise keep delaying all other names.
    const name = names.find((it) => known.peek(it)?.wasSlow !== true) ?? names[0];
    isBusy = name !== undefined;
    if (name === undefined) return;
    waiting.get(name)?.();
    waiting.delete(name);
  }

  async function inTurn(name: string): Promise<readonly string[]> {
    const turn = new Promise<void>((begin) => waiting.set(name, begin));
    if (!isBusy) beginNext();
    await turn;
    const beganMs = clock.monotonicMs();
    let addresses: readonly string[] | null = null;
    try {
      addresses = await resolve(name);
      return addresses;
    } finally {
      known.set(name, { addresses, wasSlow: clock.monotonicMs() - beganMs >= LOOKUP_TIMEOUT_MS });
      asked.delete(name);
      urgent.delete(name);
      beginNext();
    }
  }

  return (name, isUrgent = false) => {
    if (!asked.has(name) && asked.size >= NAMES_MAX)
      return Promise.reject(new Error("too many names wait for the name server"));
    if (isUrgent) urgent.add(name);
    const result = asked.getOrInsertComputed(name, () => inTurn(name));
    const last = known.get(name)?.addresses;
    if (!last) return result;
    return new Promise((found, failed) => {
      const cancel = clock.after(LOOKUP_TIMEOUT_MS, () => found(last));
      result.then(found, failed).finally(cancel);
    });
  };
}

/**
 * The system resolver, limited to one lookup at a time. It is a singleton because the whole process shares
 * one thread pool.
 */
export const systemResolve: ResolveHost = oneAtATime(
  async (name) => (await lookup(name, { all: true })).map(({ address }) => address),
  systemClock,
);

/**
 * A `lookup` option for sockets that resolves with priority. It is for connections that a client's
 * authentication is waiting on.
 */
export const urgentLookup: LookupFunction = (host, { all }, done) => {
  systemResolve(host, true).then(
    (addresses) => {
      const found = addresses.map((address) => ({ address, family: isIP(address) }));
      if (all) done(null, found);
      else done(null, found[0]?.address ?? "", found[0]?.family);
    },
    (error) => done(error, ""),
  );
};
