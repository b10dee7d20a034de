/** Order: a user's calls to a topic are stored in call order, unless a listed exception applies and the client warns. */
import { type Attempt, type Call, type History, NEVER } from "../history.js";
import {
  cannotShareRequest,
  hasUnknownUser,
  hasUnprovableChange,
  isPendingAt,
  type Report,
  sharesTopic,
  waitMsMax,
} from "./facts.js";

const SERIAL_REQUESTS_MAX = 32;
const ORDER_WARNING = /order|overtak/;

export function checkOrder(history: History, report: Report): void {
  const calls = history.calls.filter(
    (it) => it.failure === undefined && it.step.ordered !== false && !hasUnprovableChange(it, history),
  );
  for (const [nth, later] of calls.entries())
    for (const earlier of calls.slice(0, nth)) {
      const passing = later.stored.find(({ topic, user, offset }) =>
        earlier.stored.some((it) => it.topic === topic && it.user === user && it.offset > offset),
      );
      if (passing === undefined || !areOrdered(earlier, later, passing.attempt, history)) continue;
      const text = `#${later.id} is stored before #${earlier.id}`;
      const situation = situationOf(earlier, later, passing.attempt, history);
      if (later.step.ordered === true) report(`order/strict/${situation}`, text);
      else if (!mayGiveWay(earlier, later, passing.attempt, history)) report(`order/${situation}`, text);
      else if (!history.warnings.some((it) => ORDER_WARNING.test(it)))
        report(`order/no-warning/${situation}`, text);
    }
}

/** Returns whether the manual orders two calls of one user. */
function areOrdered(earlier: Call, later: Call, attempt: Attempt, { program, calls }: History): boolean {
  if ([earlier, later].every(({ step }) => step.method !== "publish" && step.ordered !== true)) return false;
  const hasOtherToken = program.tokenFormat === "opaque" && earlier.token !== later.token;
  // A view with a token function has an order of its own, and the manual does not order a view with its client.
  const areViews = earlier.view !== undefined && later.view !== undefined;
  if (earlier.view !== later.view) return areViews && program.viewToken === "string" && !hasOtherToken;
  if (later.view !== undefined || program.isPage || program.isFresh || !hasOtherToken) return true;
  // Once a token function has shown two users, each opaque token counts as a user of its own.
  return !calls.some((it) => it.view === undefined && it.user !== later.user && it.atMs <= attempt.atMs);
}

/** Names the circumstances, so that violations with different causes are counted apart. */
function situationOf(earlier: Call, later: Call, attempt: Attempt, history: History): string {
  if (earlier.view !== later.view) return "two-views";
  if (later.attempts.some((it) => it.isLeaving)) return history.closedAtMs === NEVER ? "pagehide" : "close";
  return earlier.tokenAtMs > attempt.atMs ? "token" : "request";
}

function mayGiveWay(earlier: Call, later: Call, attempt: Attempt, history: History): boolean {
  const { program, calls } = history;
  const sentAtMs = later.attempts[0]!.atMs;
  const behind = calls.filter((it) => it.id > earlier.id && sharesTopic(it, earlier));
  const waitEndsAtMs = Math.min(...behind.map((it) => it.tokenAtMs)) + waitMsMax(later) - 1;
  if (!program.isPage && later.view === undefined && attempt.atMs >= waitEndsAtMs) {
    if (earlier.tokenAtMs >= waitEndsAtMs) return true;
    const hasOwnTrouble =
      earlier.attempts.some(({ fault }) => fault === "429" || fault === "thrown") ||
      earlier.tokenCalls.some(({ fault, endedAtMs }) => fault !== undefined && endedAtMs > earlier.tokenAtMs);
    if (hasUnknownUser(earlier, history) && hasOwnTrouble) return true;
  }
  if (hadLongBacklog(later, sentAtMs, history)) return true;
  const leaving = later.attempts.filter((it) => it.isLeaving);
  return leaving.some(({ atMs }) => cannotShareRequest(later, atMs, history));
}

/** Returns whether, while a call waited, its topic had more than 32 calls and a reason not to batch them. */
function hadLongBacklog(call: Call, sentAtMs: number, { program, calls }: History): boolean {
  const backlog = calls.filter(
    (it) => sharesTopic(it, call) && (isPendingAt(it, call.atMs) || it.id > call.id),
  );
  const waiting = backlog.filter((it) => it.atMs <= sentAtMs);
  if (waiting.length <= SERIAL_REQUESTS_MAX) return false;
  const differs = (it: Call): boolean => it.step.method !== "publish" || it.token !== call.token;
  return program.credentials === "fetch" || program.isOldNode || waiting.some(differs);
}
