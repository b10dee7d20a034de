/** Once: a call is stored at most once, its result is true, and it fails only for a reason of its own. */
import { type Call, type Failure, type History, NEVER, placesOf } from "../history.ts";
import { ROOM } from "../program.ts";
import { ownKeyOf } from "../runner.ts";
import { hasUnprovableChange, isAbandoned, isPendingAt, type Report } from "./facts.ts";

/** The longest backoff with `Retry-After`. A call fails early if its next attempt would come too late. */
const BACKOFF_MS_MAX = 13_000;
/** An attempt that began in time may wait for a token, a 401, another token and a response. */
const OVERRUN_MS_MAX = 50_000;
const TEMPORARY_CODES = ["unreachable", "no_answer", "http_502", "rate_limited"];

export function checkOnce(history: History, report: Report): void {
  for (const [rule, text] of history.defects) report(rule, text);
  for (const call of history.calls) {
    const { id, step, result, failure } = call;
    // Each user has separate idempotency keys, so a retry after an unnoticed change of user is stored again.
    const lastUser = call.stored.at(-1)?.user;
    const isExempt = hasUnprovableChange(call, history);
    const stored = call.stored.filter(({ user }) => !isExempt || user === lastUser);
    if (stored.length > step.topics.length)
      report("once/duplicate", `#${id} is stored as ${placesOf(stored)}`);
    else if (result !== undefined && !placesOf(call.stored).includes(result))
      report("once/wrong-result", `#${id} resolved with ${result}, and is stored as "${placesOf(stored)}"`);
    if (failure !== undefined && !isAbandoned(call) && stored.length > 0)
      report("once/stored-after-refusal", `#${id} failed with ${failure.code}, and is stored`);
    if (step.key !== undefined && stored.some(({ key }) => key !== ownKeyOf(call)))
      report("once/own-key", `#${id} is stored without its idempotency key`);
    if (step.method !== "patch" && stored.some(({ retain }) => retain !== step.retain))
      report("once/options", `#${id} is stored with another call's options`);
    if (call.settledAtMs === NEVER) {
      if (!history.isGone) report("once/unsettled", `#${id} never settles`);
    } else if (history.hiddenAtMs === NEVER && call.settledAtMs > call.atMs + call.timeoutMs + OVERRUN_MS_MAX)
      report("once/overdue", `#${id} settles long after its timeout`);
    if (failure !== undefined && !hasReason(call, failure, history))
      report(`once/needless-failure/${failure.code ?? "thrown"}`, `#${id} failed with ${failure.text}`);
  }
}

function hasReason(call: Call, { code, status }: Failure, history: History): boolean {
  const { step, attempts } = call;
  const { program } = history;
  if (code === undefined) return call.abortedAtMs !== NEVER;
  if (code === "client_closed") return history.closedAtMs !== NEVER;
  if (code === "user_changed") return step.caller === 0 && isPendingAt(call, history.userChangedAtMs);
  if (code === "payload_too_large") return step.bytes > program.payloadBytesMax;
  if (code === "idempotency_conflict") return step.key === "used";
  if (code === "not_authorized") return step.topics.includes(ROOM) && call.token?.mayUseRoom === false;
  // The calls of a batch renew their token together, so one call's token function can fail for all of them.
  const faults = history.tokenCalls
    .filter((it) => it.caller === step.caller && it.atMs <= call.settledAtMs && it.endedAtMs >= call.atMs)
    .map(({ fault }) => fault);
  if (status === 401) return faults.includes("denied");
  if (!TEMPORARY_CODES.includes(code)) return false;
  const leftMs = call.atMs + call.timeoutMs - call.settledAtMs;
  if (leftMs <= 1) return true;
  const hasFailed =
    faults.includes("failing") ||
    faults.includes("hung") ||
    attempts.some(({ fault, endedAtMs }) => fault !== undefined || endedAtMs === history.hiddenAtMs);
  return hasFailed && leftMs <= BACKOFF_MS_MAX;
}
