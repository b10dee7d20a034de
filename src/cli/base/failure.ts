/** The failure of a client command: exit code 1 and one line with a stable code. */
import { JangadaError } from "../../../clients/js/src/errors.js";

/** Codes that leave the request's outcome unknown; 502 and 504 without a code come from a proxy. */
const OPEN_OUTCOMES: ReadonlySet<string> = new Set([
  "outcome_unknown",
  "connection_lost",
  "no_answer",
  "http_502",
  "http_504",
]);

/** Codes of a request that was not done and may pass after a wait: the 429s, and a new cluster in its first second. */
const TOO_EARLY: ReadonlySet<string> = new Set([
  "rate_limited",
  "quota_exceeded",
  "http_429",
  "upgrade_pending",
]);

/** `code` is the node's own, or `unreachable`, `connection_lost`, `no_answer`, `bad_answer`, `input_failed`, `output_unread`, `output_failed`, `exec_failed`. */
export class ClientFailure extends JangadaError {
  /** The node asks to wait, or the outcome is unknown: a retry may succeed. */
  readonly retryable: boolean;

  constructor(
    code: string,
    message: string,
    options: { readonly retryable?: boolean; readonly retryAfterMs?: number | undefined } = {},
  ) {
    super(code, message, { retryAfterMs: options.retryAfterMs, mayBeDone: OPEN_OUTCOMES.has(code) });
    this.name = "ClientFailure";
    this.retryable = options.retryable ?? false;
  }

  get asksToWait(): boolean {
    return TOO_EARLY.has(this.code);
  }
}
