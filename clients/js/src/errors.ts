/** The client's error class, with a stable code for each kind of failure, and what a refusal or a system error means. */

/** Codes that the client itself produces. All others come from a node and are listed in docs/reference/errors.md. */
export type ClientErrorCode =
  /** No node answers, or the connection broke. */
  | "unreachable"
  /** A node accepts the connection but does not answer. */
  | "no_answer"
  /** The server is not a Jangada node, or a proxy has changed the answer. */
  | "bad_answer"
  /** The browser did not keep the cookie of a login. */
  | "cookie_refused"
  /** The node is too old for `delay` and `at`. Nothing was published. */
  | "delay_unsupported"
  /** The node is too old for an option or a call, and would give a wrong result. Nothing was published. */
  | "unsupported"
  /** A delayed message was published at once. */
  | "delay_ignored"
  /** Retention has removed the result of a repeated patch. */
  | "no_longer_kept"
  /** The reply to a request reports an error. */
  | "responder_failed"
  /** A payload does not fit the user's schema, or the schema failed on it. */
  | "invalid_payload"
  /** A request names a response topic that `replyTopics` does not allow. */
  | "reply_topic_refused"
  /** The call came after `close`, or had no answer by then. */
  | "client_closed"
  /** The reason of a job's `signal`. */
  | "lease_lost"
  /** The arguments cannot be sent as a request. */
  | "invalid_request";

/** What a node says about a condition that did not hold. */
interface FailedPart {
  readonly topic?: string | undefined;
  readonly version?: string | null | undefined;
  readonly part?: string | undefined;
}

/** One complaint of a schema about a payload. */
export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

export interface JangadaErrorDetails extends FailedPart {
  readonly issues?: readonly SchemaIssue[] | undefined;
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
  /**
   * Whether the request may have taken effect anyway. A publish with the same `idempotencyKey` is safe to
   * repeat.
   */
  readonly mayBeDone: boolean;
  /** With `precondition_failed`: the topic whose condition did not hold. */
  readonly topic: string | undefined;
  /** With `precondition_failed`: that topic's current version, or `null` if it has no retained message. */
  readonly version: string | null | undefined;
  /** The part of a transaction that failed, such as `if[1]` or `done[0]`. */
  readonly part: string | undefined;
  /** With `invalid_payload`: the schema's complaints. `undefined` if the schema itself failed. */
  readonly issues: readonly SchemaIssue[] | undefined;

  constructor(code: string, message: string, details: JangadaErrorDetails = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.name = "JangadaError";
    this.code = code;
    this.status = details.status;
    this.retryAfterMs = details.retryAfterMs;
    this.mayBeDone = details.mayBeDone ?? false;
    this.topic = details.topic;
    this.version = details.version;
    this.part = details.part;
    this.issues = details.issues;
  }
}

export function hasCode(failure: unknown, ...codes: readonly string[]): boolean {
  return failure instanceof JangadaError && codes.includes(failure.code);
}

export function withUnknownOutcome(failure: JangadaError): JangadaError {
  return new JangadaError(failure.code, failure.message, {
    ...failure,
    cause: failure.cause,
    mayBeDone: true,
  });
}

/**
 * 429 and 503 invite a retry (RFC 6585, 4; RFC 9110, 15.6.4). 502 and 504 come from a proxy whose node is
 * gone, and 504 also from a node that does not know the outcome of a write.
 */
export const RETRYABLE_STATUSES: ReadonlySet<number> = new Set([429, 502, 503, 504]);

/** Whether a retry, at this node or the next, may succeed. */
export function isRetryable(failure: unknown): failure is JangadaError {
  if (!(failure instanceof JangadaError)) return false;
  if (failure.status !== undefined) return RETRYABLE_STATUSES.has(failure.status);
  return failure.code === "unreachable" || failure.code === "no_answer";
}

/** System error codes which mean that no connection was made, so the request reached no node. */
export const NEVER_ARRIVED: ReadonlySet<string> = new Set([
  "ECONNREFUSED",
  "ENOTFOUND",
  "EAI_AGAIN",
  "EHOSTUNREACH",
  "ENETUNREACH",
  "UND_ERR_CONNECT_TIMEOUT",
]);

/** The milliseconds of a `Retry-After` header, if it has a number of seconds. */
export function retryAfterMsIn(header: string | null | undefined): number | undefined {
  const seconds = Number(header ?? Number.NaN);
  return Number.isFinite(seconds) && seconds >= 0 ? seconds * 1_000 : undefined;
}

/** Reads problem+json (RFC 9457) as far as it is there. */
export function problemIn(text: string): FailedPart & { readonly code?: string; readonly detail?: string } {
  try {
    const { code, detail, topic, version, part }: Readonly<Record<string, unknown>> = JSON.parse(text);
    return {
      ...(typeof code === "string" ? { code } : {}),
      ...(typeof detail === "string" ? { detail } : {}),
      ...(typeof topic === "string" ? { topic } : {}),
      ...(typeof version === "string" || version === null ? { version } : {}),
      ...(typeof part === "string" ? { part } : {}),
    };
  } catch {
    return {};
  }
}
