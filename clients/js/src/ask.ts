/** Sends a request to the current node, then to the others in turn, until one answers or the timeout passes. */
import { withoutSlashes } from "./address.js";
import { isRetryable, JangadaError } from "./errors.js";
import { Exchange, type Request } from "./exchange.js";
import type { Nodes } from "./nodes.js";
import { fullJitterMs, pause } from "./waiting.js";

const TIMEOUT_MS = 60_000;
const FIRST_WAIT_MS_MAX = 250;
const USER_LIMITS: ReadonlySet<string> = new Set(["rate_limited", "quota_exceeded"]);

/**
 * The JSON of the first successful answer; `undefined` without a body. No attempt starts after `timeoutMs`.
 * Throws the signal's reason on abort, else `JangadaError`, whose `mayBeDone` covers all attempts.
 */
export async function ask(nodes: Nodes, request: Request, timeoutMs = TIMEOUT_MS): Promise<unknown> {
  const { signal } = request;
  const endsAt = performance.now() + timeoutMs;
  let mayBeDone = false;
  for (let attempt = 1; ; attempt += 1) {
    signal?.throwIfAborted();
    const node = nodes.current;
    try {
      return await askAt(node, request);
    } catch (failure) {
      signal?.throwIfAborted();
      if (!(failure instanceof JangadaError)) throw failure;
      mayBeDone ||= failure.mayBeDone;
      // One node's Retry-After does not delay trying the others, unless it is about the user's limits.
      const isHeeded = attempt % nodes.count === 0 || USER_LIMITS.has(failure.code);
      const askedMs = isHeeded ? (failure.retryAfterMs ?? 0) : 0;
      const waitMs = askedMs + fullJitterMs(attempt, FIRST_WAIT_MS_MAX);
      if (!isRetryable(failure) || performance.now() + waitMs >= endsAt)
        throw withOutcome(failure, mayBeDone);
      nodes.leave(node);
      await pause(waitMs, signal);
    }
  }
}

/** The errors that result when a proxy or firewall refuses or decodes an escaped slash. */
const ESCAPED_SLASH_ERRORS = /^(?:http_40[034]|not_found)$/;

async function askAt(node: URL, request: Request): Promise<unknown> {
  try {
    return await answerOf(node, request);
  } catch (failure) {
    const path = withoutSlashes(request.path);
    const isLost = failure instanceof JangadaError && ESCAPED_SLASH_ERRORS.test(failure.code);
    if (!isLost || path === request.path) throw failure;
    return await answerOf(node, { ...request, path });
  }
}

async function answerOf(node: URL, request: Request): Promise<unknown> {
  const exchange = new Exchange(node, request);
  try {
    let text = "";
    for await (const part of exchange.textOf(await exchange.begin())) text += part;
    return parsed(text);
  } finally {
    exchange.end();
  }
}

function parsed(text: string): unknown {
  if (text === "") return undefined;
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw new JangadaError("bad_answer", "the answer is not JSON: is a Jangada node there?", { cause });
  }
}

function withOutcome(failure: JangadaError, mayBeDone: boolean): JangadaError {
  if (failure.mayBeDone === mayBeDone) return failure;
  const { code, message, status, retryAfterMs, cause } = failure;
  return new JangadaError(code, message, { status, retryAfterMs, cause, mayBeDone });
}
