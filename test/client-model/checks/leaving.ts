/** Leaving: with a healthy node, `close()` and `pagehide` get every call stored that has its token. */
import { type History, NEVER } from "../history.ts";
import { cannotShareRequest, exceedsKeepalive, isBad, isPendingAt, type Report } from "./facts.ts";

/** `close()` waits one second for its last requests, which is too short on a slower link. */
const CLOSE_LATENCY_MS_MAX = 100;

export function checkLeaving(history: History, report: Report): void {
  const { program, calls, attempts, isGone, hiddenAtMs, closedAtMs } = history;
  const waits = program.steps.some((step) => step.do === "close" && step.timeoutMs !== 0);
  if (!isGone && !(waits && program.latencyMs <= CLOSE_LATENCY_MS_MAX)) return;
  const atMs = isGone ? hiddenAtMs : closedAtMs;
  if (attempts.some(({ isLeaving, fault }) => isLeaving && fault !== undefined && fault !== "quota")) return;
  const pending = calls.filter((it) => isPendingAt(it, atMs));
  if (isGone && exceedsKeepalive(pending)) return;
  for (const call of pending) {
    const { id, step, failure, token } = call;
    const hasToken = call.tokenAtMs <= atMs && token?.expiredAtMs === NEVER;
    const hasEnded = failure !== undefined && failure.code !== "client_closed";
    if (call.stored.length > 0 || !hasToken || hasEnded || isBad(call, history)) continue;
    const lastChanceMs = isGone ? atMs : call.settledAtMs;
    if (step.ordered === true && [atMs, lastChanceMs].some((ms) => cannotShareRequest(call, ms, history)))
      continue;
    const rule = `leaving/${isGone ? "pagehide" : "close"}`;
    report(rule, `#${id} is not stored`);
  }
}
