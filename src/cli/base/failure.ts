/**
 * The error that makes a client command exit with code 1, after printing one line with a stable error code.
 */
import { type ErrorCode, JangadaError } from "../../../clients/js/src/base/errors.ts";

/**
 * Error codes after which it is unknown whether the request took effect. `http_502` and `http_504` come from
 * a proxy.
 */
const OPEN_OUTCOMES: ReadonlySet<string> = new Set([
  "outcome_unknown",
  "connection_lost",
  "no_answer",
  "http_502",
  "http_504",
]);

/**
 * Error codes for a request that had no effect and may succeed after a wait: HTTP 429 responses, and
 * `upgrade_pending`, which a new cluster returns in its first second.
 */
const TOO_EARLY: ReadonlySet<string> = new Set([
  "rate_limited",
  "quota_exceeded",
  "http_429",
  "upgrade_pending",
]);

/**
 * An error of a client command. `code` is either the node's error code or one of the CLI's own, such as
 * `unreachable`, `connection_lost`, `no_answer`, `bad_answer`, `input_failed`, `output_unread`,
 * `output_failed` or `exec_failed`.
 */
export class ClientFailure extends JangadaError {
  /** Whether a retry may succeed, because the node asked the client to wait or the outcome is unknown. */
  readonly retryable: boolean;

  constructor(
    code: string,
    message: string,
    options: { readonly retryable?: boolean; readonly retryAfterMs?: number | undefined } = {},
  ) {
    super(code as ErrorCode, message, {
      retryAfterMs: options.retryAfterMs,
      mayBeDone: OPEN_OUTCOMES.has(code),
    });
    this.name = "ClientFailure";
    this.retryable = options.retryable ?? false;
  }

  get asksToWait(): boolean {
    // A starting node has not read the request. Other causes of `not_ready`, such as corruption, can last.
    const isStarting = this.code === "not_ready" && this.message.startsWith("the node is starting:");
    return isStarting || TOO_EARLY.has(this.code);
  }
}
