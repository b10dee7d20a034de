/** Independence: a call waits only for earlier calls to its topic in the same order, and not for their backoff. */
import { type Call, type History, NEVER } from "../history.ts";
import { areInOneOrder, isPendingAt, type Report, sharesTopic } from "./facts.ts";

/** Covers a few calls of a healthy token function, and timers that are rounded up. */
const SLACK_MS = 50;
/** How soon a new call makes earlier calls try again. */
const RETRY_MS_MAX = 750;
/** Five attempts a second, and the first few of an ordinary backoff. */
const ATTEMPTS_IN_TWO_SECONDS_MAX = 14;

export function checkIndependence(history: History, report: Report): void {
  for (const call of history.calls) {
    checkPace(call, history, report);
    // A hidden page stops the clock of the checks below.
    if (call.settledAtMs >= history.hiddenAtMs || call.tokenAtMs === NEVER) continue;
    checkFirstAttempt(call, history, report);
    checkRecovery(call, history, report);
  }
}

function checkPace({ id, attempts }: Call, { hiddenAtMs, shownAtMs }: History, report: Report): void {
  for (const [nth, { atMs, endedAtMs, retryAfterMs }] of attempts.entries()) {
    const next = attempts[nth + 1];
    // A page that comes back repeats its requests, because it may have missed their responses.
    const isInterrupted = atMs <= hiddenAtMs && (next?.atMs ?? 0) >= shownAtMs;
    const mustObey = next !== undefined && !next.isLeaving && !isInterrupted;
    if (retryAfterMs !== undefined && mustObey && next.atMs < endedAtMs + retryAfterMs - 1)
      report("independence/retry-after", `#${id} is sent again at ${next.atMs.toFixed(0)}`);
    if ((attempts[nth + ATTEMPTS_IN_TWO_SECONDS_MAX]?.atMs ?? NEVER) < atMs + 2_000)
      report("independence/too-many-attempts", `#${id} is sent too often from ${atMs.toFixed(0)}`);
  }
}

/** Checks that a call is sent as soon as nothing is left that it may wait for. */
function checkFirstAttempt(call: Call, history: History, report: Report): void {
  if (call.tokenCalls.some(({ fault }) => fault !== undefined)) return;
  const earlier = history.calls.filter(
    (it) =>
      it.id < call.id &&
      it.step.ordered !== false &&
      sharesTopic(it, call) &&
      areInOneOrder(it, call, history),
  );
  const blockers = call.step.ordered === false ? [] : earlier;
  const dueMs = Math.max(call.tokenAtMs, ...blockers.map((it) => it.settledAtMs));
  const sentAtMs = call.attempts[0]?.atMs ?? call.settledAtMs;
  if (sentAtMs > dueMs + SLACK_MS)
    report(
      "independence/delayed",
      `#${call.id} could be sent at ${dueMs.toFixed(0)}, but waits until ${sentAtMs.toFixed(0)}`,
    );
}

/** Checks that a call that begins after all trouble has ended takes little more than its round trips. */
function checkRecovery(call: Call, history: History, report: Report): void {
  const { program, attempts, tokenCalls, calls } = history;
  const troubleEndsMs = [
    ...attempts.filter((it) => it.fault !== undefined).map((it) => it.endedAtMs + (it.retryAfterMs ?? 0)),
    ...tokenCalls.filter((it) => it.fault !== undefined).map((it) => it.endedAtMs),
  ];
  if (troubleEndsMs.some((ms) => ms >= call.atMs)) return;
  const ahead = calls.filter((it) => it.id < call.id && isPendingAt(it, call.atMs));
  // Each call ahead may need a request of its own, and another after a 401, a 413 or a 409.
  const roundTripMs = program.latencyMs * (program.isCrossOrigin ? 4 : 2) + SLACK_MS;
  const dueMs = call.tokenAtMs + RETRY_MS_MAX + (2 * ahead.length + 4) * roundTripMs;
  if (call.settledAtMs <= dueMs) return;
  const rule = ahead.some((it) => it.tokenAtMs > call.atMs + SLACK_MS) ? "token-backoff" : "backoff";
  report(
    `independence/${rule}`,
    `#${call.id} should settle by ${dueMs.toFixed(0)}, because all faults are over`,
  );
}
