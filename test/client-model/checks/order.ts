/**
 * Order: calls to a topic are stored in call order. The only exception is a call without `ordered: true` that would
 * otherwise be lost with its page or its closed client, and the client then warns.
 */
import { type Call, type History, NEVER } from "../history.ts";
import { areInOneOrder, cannotShareRequest, hasUnprovableChange, type Report } from "./facts.ts";

const ORDER_WARNING = /reordered/;

export function checkOrder(history: History, report: Report): void {
  const calls = history.calls.filter(
    (it) => it.failure === undefined && it.step.ordered !== false && !hasUnprovableChange(it, history),
  );
  for (const [nth, later] of calls.entries())
    for (const earlier of calls.slice(0, nth)) {
      const isPassing = later.stored.some(({ topic, offset }) =>
        earlier.stored.some((it) => it.topic === topic && it.offset > offset),
      );
      if (!isPassing || !areInOneOrder(earlier, later, history)) continue;
      const text = `#${later.id} is stored before #${earlier.id}`;
      const situation = situationOf(earlier, later, history);
      if (later.step.ordered === true) report(`order/strict/${situation}`, text);
      else if (!hadNoTimeLeft(later, history)) report(`order/${situation}`, text);
      else if (!history.warnings.some((it) => ORDER_WARNING.test(it)))
        report(`order/no-warning/${situation}`, text);
    }
}

/** Names the circumstances, so that violations with different causes are counted apart. */
function situationOf(earlier: Call, later: Call, history: History): string {
  if (earlier.view !== later.view) return "two-views";
  if (later.attempts.some((it) => it.isLeaving)) return history.closedAtMs === NEVER ? "pagehide" : "close";
  return earlier.tokenAtMs > later.attempts[0]!.atMs ? "token" : "request";
}

function hadNoTimeLeft(call: Call, history: History): boolean {
  return call.attempts.some(({ isLeaving, atMs }) => isLeaving && cannotShareRequest(call, atMs, history));
}
