/**
 * Sends a request with failover: tries the current node, then the others in turn, until one responds or the
 * timeout expires.
 */

import { isRetryable, JangadaError } from "../base/errors.ts";
import { fullJitterMs, retrying } from "../base/retry.ts";
import type { Author } from "../credentials/author.ts";
import { ESCAPED_SLASH_ERRORS, withoutSlashes } from "./address.ts";
import { Exchange, type Request } from "./exchange.ts";
import type { Nodes } from "./nodes.ts";

export const TIMEOUT_MS = 60_000;
export const FIRST_WAIT_MS_MAX = 250;
const USER_LIMITS: ReadonlySet<string> = new Set(["rate_limited", "quota_exceeded"]);

export interface FailoverOptions {
  readonly signal?: AbortSignal | undefined;
  readonly pauseMsMax?: number;
  /**
   * Lets the caller stop the retries of a request. Return true to throw `failure`, even though such an error
   * is normally retried.
   */
  readonly isFinal?: (failure: JangadaError) => boolean;
  /** The user as whom the request is sent. Without it, each attempt gets a token from `credentials`. */
  readonly author?: Author;
  /** An additional error code to treat as retryable for this request. */
  readonly temporaryCode?: string;
}

export type AskWithFailover = (request: Request & FailoverOptions, timeoutMs?: number) => Promise<unknown>;

/**
 * Sends a request, retrying on one node after another. No attempt starts after `timeoutMs`. Returns the
 * parsed JSON response, or `undefined` for an empty body.
 *
 * Throws the signal's reason on abort, and otherwise a `JangadaError`. Its `mayBeDone` flag is set if any
 * attempt may have taken effect.
 */
export function ask(
  nodes: Nodes,
  request: Request & FailoverOptions,
  timeoutMs = TIMEOUT_MS,
): Promise<unknown> {
  const { author, signal } = request;
  const attemptAt = (node: URL): Promise<unknown> =>
    author?.send((credentials) => askAt(node, { ...request, credentials }), signal) ?? askAt(node, request);
  return withFailover(nodes, attemptAt, request, timeoutMs);
}

/**
 * Calls `attemptAt` with one node after another, with backoff, until it succeeds, fails permanently or
 * `timeoutMs` expires.
 */
export function withFailover<Result>(
  nodes: Nodes,
  attemptAt: (node: URL) => Promise<Result>,
  { signal, pauseMsMax, isFinal, temporaryCode }: FailoverOptions,
  timeoutMs: number,
): Promise<Result> {
  const endsAt = performance.now() + Number(timeoutMs);
  let node = nodes.current;
  const askCurrent = (): Promise<Result> => {
    node = nodes.current;
    return attemptAt(node);
  };
  const waitMs = (failure: JangadaError, attempt: number): number | undefined => {
    const wantedMs = namedDelayMs(failure, attempt, nodes) + fullJitterMs(attempt, FIRST_WAIT_MS_MAX);
    const ms = Math.min(wantedMs, pauseMsMax ?? wantedMs);
    const isTemporary = failure.code === temporaryCode || isRetryable(failure);
    if (!isTemporary || isFinal?.(failure) || performance.now() + ms >= endsAt) return undefined;
    nodes.leave(node);
    return ms;
  };
  return retrying(askCurrent, { waitMs }, signal);
}

/**
 * Returns how long the retry after failed attempt number `attempt` must wait because of a Retry-After header.
 * The retry goes to the next node, which may not be busy, so it normally waits only once every node has been
 * tried. It always waits if the error is about the user's own rate limit or quota.
 */
export function namedDelayMs(failure: JangadaError, attempt: number, nodes: Nodes): number {
  const isHeeded = attempt % nodes.count === 0 || USER_LIMITS.has(failure.code);
  return isHeeded ? (failure.retryAfterMs ?? 0) : 0;
}

/**
 * Sends a request to one node, and returns the parsed JSON response.
 *
 * Some proxies reject a URL path in which a topic name contains `%2F`. If the error looks like that, the
 * request is retried once with the topic name only in the query string.
 */
export async function askAt(node: URL, request: Request): Promise<unknown> {
  try {
    return await fetchJson(node, request);
  } catch (failure) {
    const path = withoutSlashes(request.path);
    const isLost = failure instanceof JangadaError && ESCAPED_SLASH_ERRORS.test(failure.code);
    if (!isLost || path === request.path) throw failure;
    return await fetchJson(node, { ...request, path });
  }
}

async function fetchJson(node: URL, request: Request): Promise<unknown> {
  const exchange = new Exchange(node, request);
  try {
    return parsed(await exchange.wholeText(await exchange.begin()));
  } finally {
    exchange.end();
  }
}

function parsed(text: string): unknown {
  if (text === "") return undefined;
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw new JangadaError("bad_answer", "the response is not JSON: is a Jangada node there?", { cause });
  }
}
