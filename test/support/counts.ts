/** A state machine's counters as plain objects, which a test can compare in one assertion. */
import type { Machine } from "../../src/state-machine/machine.ts";

export function sessionCounts({ sessions: { size, connected, subscriptions }, wills }: Machine) {
  return {
    sessions: size,
    connected,
    subscriptions,
    willsPublished: wills.published,
    willsDropped: wills.dropped,
  };
}

export function sharedCounts({ shares }: Machine) {
  return { shares: shares.size, ...shares.counts };
}

export function delayedCounts({ delays: { messages, bytes, topics, tally } }: Machine) {
  return { messages, bytes, topics, ...tally };
}
