/** What can go wrong between a program and its nodes: one class with a stable code each. */

/** Codes of failures that no node has told of. All others are the node's own, listed in docs/errors.md. */
export type ClientErrorCode =
  /** No node answers, or the connection broke. */
  | "unreachable"
  /** A node takes connections and says nothing. */
  | "no_answer"
  /** What answered is not a Jangada node, or a proxy has changed the answer. */
  | "bad_answer"
  /** The browser did not keep the cookie of a login. */
  | "cookie_refused"
  /** What was asked for cannot be asked of any node. */
  | "invalid_request";

/** More about a failure. */
export interface JangadaErrorDetails {
  readonly status?: number | undefined;
  readonly retryAfterMs?: number | undefined;
  readonly mayBeDone?: boolean;
  readonly cause?: unknown;
}

/** An expected failure. `message` is for people; programs look at `code`. */
export class JangadaError extends Error {
  readonly code: string;
  /** HTTP status of the answer; `undefined` when there was none. */
  readonly status: number | undefined;
  /** How long the node asked to wait before the next try, milliseconds. */
  readonly retryAfterMs: number | undefined;
  /** Whether what was asked for may have been done all the same. A publish with the same `idempotencyKey` is safe to repeat. */
  readonly mayBeDone: boolean;

  constructor(code: string, message: string, details: JangadaErrorDetails = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.name = "JangadaError";
    this.code = code;
    this.status = details.status;
    this.retryAfterMs = details.retryAfterMs;
    this.mayBeDone = details.mayBeDone ?? false;
  }
}

/**
 * Statuses after which the same may go well later, or elsewhere: 429 and 503 say so (RFC 6585, 4; RFC 9110, 15.6.4), 502 and 504 come from
 * proxies whose node is gone, 504 from nodes that do not know what became of a write.
 */
const PASSING: ReadonlySet<number> = new Set([429, 502, 503, 504]);

/** Whether another try, at this node or the next, is worth it. */
export function isPassing(failure: unknown): failure is JangadaError {
  if (!(failure instanceof JangadaError)) return false;
  if (failure.status !== undefined) return PASSING.has(failure.status);
  return failure.code === "unreachable" || failure.code === "no_answer";
}
