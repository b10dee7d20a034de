/**
 * Looks up the names of endpoints, login services and issuers as the system does, with its hosts file and search domains. Such a look-up
 * blocks a thread of the pool that also writes the Raft log, and cannot be cancelled. Node lets look-ups have half of the pool, by default
 * two threads. All these names share one of them, so that the names of peers are still found while another name server hangs.
 */
import { lookup } from "node:dns/promises";
import { isIP, type LookupFunction } from "node:net";
import { type Clock, systemClock } from "./clock.js";

/** Gives a name's IP addresses, or rejects. It may take any time. An urgent name is one for which a client waits. */
export type Resolve = (name: string, isUrgent?: boolean) => Promise<readonly string[]>;

/** After this time, the answer to a name's last look-up stands in for one that has not come. */
const PATIENCE_MS = 1_000;
/** Names that are remembered, and names that wait. */
const NAMES_MAX = 20_000;

interface Known {
  readonly addresses: readonly string[] | null;
  readonly wasSlow: boolean;
}

/** Calls `resolve` for one name at a time. Callers that ask for the same name share a look-up. */
export function oneAtATime(resolve: Resolve, clock: Clock): Resolve {
  const known = new Map<string, Known>();
  const asked = new Map<string, Promise<readonly string[]>>();
  const waiting = new Map<string, () => void>();
  const urgent = new Set<string>();
  let isBusy = false;

  function beginNext(): void {
    const names = [...urgent, ...waiting.keys()].filter((it) => waiting.has(it));
    // A name whose server hangs must not keep the others waiting again and again.
    const name = names.find((it) => known.get(it)?.wasSlow !== true) ?? names[0];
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
      known.delete(name);
      known.set(name, { addresses, wasSlow: clock.monotonicMs() - beganMs >= PATIENCE_MS });
      if (known.size > NAMES_MAX) known.delete(known.keys().next().value ?? name);
      asked.delete(name);
      urgent.delete(name);
      beginNext();
    }
  }

  return (name, isUrgent = false) => {
    if (!asked.has(name) && asked.size >= NAMES_MAX)
      return Promise.reject(new Error("too many names wait for the name server"));
    if (isUrgent) urgent.add(name);
    const answer = asked.get(name) ?? inTurn(name);
    asked.set(name, answer);
    const last = known.get(name)?.addresses;
    if (!last) return answer;
    return new Promise((found, failed) => {
      const cancel = clock.after(PATIENCE_MS, () => found(last));
      answer.then(found, failed).finally(cancel);
    });
  };
}

/** One for the process, as the thread pool is. */
export const systemResolve: Resolve = oneAtATime(
  async (name) => (await lookup(name, { all: true })).map(({ address }) => address),
  systemClock,
);

/** The option `lookup` of a connection for which a login waits. */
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
