/**
 * The client's error class, which has a stable code for each kind of failure, and helpers that classify HTTP
 * and network errors.
 */
import type * as Wire from "../wire.ts";

/**
 * Codes that the client itself produces. All others come from a node and are listed in
 * docs/reference/errors.md.
 */
export type ClientErrorCode =
  /** No node could be reached, or the connection was lost. */
  | "unreachable"
  /** A node accepted the connection but did not respond in time, or a write timed out in its queue. */
  | "no_answer"
  /** The response is malformed: the server is not a Jangada node, or a proxy changed the response. */
  | "bad_answer"
  /** The browser did not store the session cookie after `logIn`. */
  | "cookie_refused"
  /** The node does not know an option of a subscription or a watch, because it has not been upgraded yet. */
  | "unsupported"
  /** A message that should have been delayed was published immediately, because a proxy dropped the query string. */
  | "delay_ignored"
  /**
   * Retention has removed messages before a reader without `onGap` could read them. From `patch`, it means that
   * the patch was applied, but its response was lost, and the resulting message was gone by the time of the retry.
   */
  | "no_longer_kept"
  /** The reply to a request reports an error. */
  | "responder_failed"
  /** A payload does not match the schema, or the validator threw or timed out. */
  | "invalid_payload"
  /**
   * A reply was not sent, because the requester asked for it on a topic that the responder's `replyTopics`
   * option does not allow.
   */
  | "reply_topic_refused"
  /** The call was made after `close`, or was still in flight when the client closed. */
  | "client_closed"
  /** Too many writes are waiting for the topic. Nothing was sent. */
  | "queue_full"
  /** Another user has logged in since the call began. It was not sent as that user. */
  | "user_changed"
  /** The worker no longer holds the job's lease. This is the abort reason of the job's `signal`. */
  | "lease_lost"
  /** The arguments cannot be sent as a request. */
  | "invalid_request"
  /** The request of `followStream` was redirected to a page, such as a login form. */
  | "redirected";

/** The code of a node's error, of the client's own, or the status of an error response without a code. */
export type ErrorCode = Wire.Problem["code"] | ClientErrorCode | `http_${number}`;

/**
 * The fields of an error response that say why a conditional write or a transaction failed. `topic` and
 * `version` give the topic whose precondition failed and its current version. `part` names an element of the
 * transaction, such as `if[1]`.
 */
interface FailedPart {
  readonly topic?: string | undefined;
  readonly version?: string | null | undefined;
  readonly part?: string | undefined;
}

/** A validation error that a schema reported for a payload. */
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

/**
 * The error that the client throws for expected failures. `message` is human-readable; programs should check
 * `code`.
 */
export class JangadaError extends Error {
  readonly code: ErrorCode;
  /** The HTTP status of the response, or `undefined` if there was no response. */
  readonly status: number | undefined;
  /** How long the node asked the client to wait before retrying, in milliseconds. */
  readonly retryAfterMs: number | undefined;
  /**
   * Whether the request may have taken effect despite the error. It is safe to retry a publish with the same
   * `idempotencyKey`.
   */
  readonly mayBeDone: boolean;
  /** The topic whose condition failed. Set for `precondition_failed` errors. */
  readonly topic: string | undefined;
  /**
   * The current version of `topic`, or `null` if it has no retained message. Set for `precondition_failed`
   * errors.
   */
  readonly version: string | null | undefined;
  /**
   * Which element of a transaction caused the error. For example, `if[1]` is its second condition, and
   * `done[0]` is its first job acknowledgement.
   */
  readonly part: string | undefined;
  /**
   * The validation errors of an `invalid_payload` error, or `undefined` if the validator itself threw or
   * timed out, or if it was the cluster that refused the payload.
   */
  readonly issues: readonly SchemaIssue[] | undefined;

  constructor(code: ErrorCode, message: string, details: JangadaErrorDetails = {}) {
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

export function hasCode(failure: unknown, ...codes: readonly ErrorCode[]): boolean {
  return failure instanceof JangadaError && codes.includes(failure.code);
}

/** Returns whether a node has refused the client's credentials or permissions. */
export function isRefusal(failure: unknown): boolean {
  return failure instanceof JangadaError && (failure.status === 401 || failure.status === 403);
}

export function withUnknownOutcome(failure: JangadaError): JangadaError {
  return new JangadaError(failure.code, failure.message, {
    ...failure,
    cause: failure.cause,
    mayBeDone: true,
  });
}

/**
 * The HTTP statuses that are retried. 429 and 503 are temporary by definition (RFC 6585, 4; RFC 9110,
 * 15.6.4). A proxy returns 502 or 504 when its node is down, and a node returns 504 when the outcome of a
 * write is unknown.
 */
export const RETRYABLE_STATUSES: ReadonlySet<number> = new Set([429, 502, 503, 504]);

/** The errors of requests whose token was revoked although the application had just renewed it. */
const revokedRenewals = new WeakSet<JangadaError>();

/**
 * Returns whether a node has refused a token or ticket that was revoked, so that a newer one may work. A token
 * without `iat` does not count, because the node cannot tell that its successors are newer.
 */
export function isRevoked(failure: unknown): failure is JangadaError {
  if (!(failure instanceof JangadaError) || failure.code !== "login_failed") return false;
  return failure.message.includes("revoked") && !failure.message.includes('add "iat"');
}

/**
 * Throws the failure of a request with a renewed token. If that token was revoked too, the failure becomes
 * retryable: the user's tokens may have been revoked twice in a row, or the issuer's clock may be behind.
 */
export function throwAfterRenewal(failure: unknown): never {
  if (isRevoked(failure)) revokedRenewals.add(failure);
  throw failure;
}

/** Returns whether a retry, on the same node or another, may succeed. */
export function isRetryable(failure: unknown): failure is JangadaError {
  if (!(failure instanceof JangadaError)) return false;
  if (revokedRenewals.has(failure)) return true;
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

/**
 * Converts a `Retry-After` header to milliseconds. Returns `undefined` unless the header is a number of
 * seconds.
 */
export function retryAfterMsIn(header: string | null | undefined): number | undefined {
  const seconds = Number(header ?? Number.NaN);
  return Number.isFinite(seconds) && seconds >= 0 ? seconds * 1_000 : undefined;
}

/** Parses an `application/problem+json` body (RFC 9457), omitting fields that are missing or malformed. */
export function problemIn(
  text: string,
): FailedPart & { readonly code?: ErrorCode; readonly detail?: string } {
  try {
    const { code, detail, topic, version, part }: Readonly<Record<string, unknown>> = JSON.parse(text);
    return {
      ...(typeof code === "string" ? { code: code as ErrorCode } : {}),
      ...(typeof detail === "string" ? { detail } : {}),
      ...(typeof topic === "string" ? { topic } : {}),
      ...(typeof version === "string" || version === null ? { version } : {}),
      ...(typeof part === "string" ? { part } : {}),
    };
  } catch {
    return {};
  }
}
