/** Tells which stored messages an MQTT session has yet to receive. Retention and the eviction of topics keep those. */
import type { RetainedPass, Session } from "./session-view.ts";

/**
 * Tells retention which messages to keep for an MQTT session. It calls `visit` for each topic filter of the
 * session's unshared QoS 1 and 2 subscriptions. The session still needs the matching messages after stream
 * position `above`, apart from those that match `except`.
 */
export function eachFilter(
  { live, subscriptions, passes }: Session,
  visit: (filter: string, above: number, except?: readonly string[]) => void,
): void {
  for (const { filter, share, qos, since, within = [filter], except } of subscriptions) {
    if (share !== "" || qos === 0) continue;
    for (const part of within) visit(part, Math.max(live.through, since), except);
  }
  for (const pass of passes) {
    if (pass.historyAfter === undefined) continue;
    for (const { filter, qos, within = [filter], except } of pass.subscriptions) {
      if (qos > 0) for (const part of within) visit(part, historyCursor(pass), except);
    }
  }
}

/** Returns a position up to which the session needs no message of any topic. */
export function lowestCursor({ live, passes }: Session): number {
  return passes.reduce((lowest, pass) => Math.min(lowest, historyCursor(pass)), live.through);
}

/**
 * A subscription can ask to receive past messages first. Returns the position up to which those have been
 * delivered, so that retention can keep the rest. Returns Infinity if the subscription asked for none.
 */
function historyCursor({ historyAfter = Number.POSITIVE_INFINITY, through }: RetainedPass): number {
  return Math.max(historyAfter, through);
}
