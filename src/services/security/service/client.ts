/**
 * Sends single requests to a login service. Enforces the timeout, validates the response, and counts and logs
 * failures.
 */
import { RateLimitedLog } from "../../../../common/rate-limited-log.ts";
import { JangadaError } from "../../../base/errors.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { Logger } from "../../../base/runtime/logger.ts";
import type { LoginQuestion } from "../login-question.ts";
import { quotesSecret } from "../login-request.ts";
import { NoResponse } from "./login-url.ts";
import { InvalidResponse, parseServiceIdentity, type ServiceIdentity } from "./response.ts";

export interface LoginServiceClientOptions {
  /** Calls the login service: either the embedding program's `authenticate` function or `LoginUrl.ask`. */
  readonly ask: (question: LoginQuestion, options: { readonly signal: AbortSignal }) => unknown;
  readonly timeoutMs: number;
  /** The clock whose wall-clock time (`nowMs`) determines when identities expire. */
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The most recent failure of the login service. */
export interface ServiceFailure {
  /** A description of the failure. It contains no secrets and no text from the service. */
  readonly reason: string;
  readonly ageMs: number;
  /** The number of consecutive failures since the last valid response. */
  readonly inRow: number;
}

const OUTCOMES = ["accepted", "refused", "timeout", "failed", "invalid"] as const;
type Outcome = (typeof OUTCOMES)[number];

const TIMED_OUT = Symbol("timed out");
const ERROR_LENGTH_MAX = 300;

export class LoginServiceClient {
  readonly counts = new Map<Outcome, number>(OUTCOMES.map((outcome) => [outcome, 0]));
  readonly seconds = new Map(this.counts);
  readonly #options: LoginServiceClientOptions;
  readonly #log: RateLimitedLog;
  readonly #open = new Set<AbortController>();
  #failure: { readonly reason: string; readonly atMs: number } | null = null;
  #failuresInRow = 0;
  #isClosed = false;

  constructor(options: LoginServiceClientOptions) {
    this.#options = options;
    this.#log = new RateLimitedLog(options.logger, options.clock);
  }

  get open(): number {
    return this.#open.size;
  }

  get trouble(): ServiceFailure | null {
    if (this.#failure === null) return null;
    const { reason, atMs } = this.#failure;
    return { reason, ageMs: this.#options.clock.monotonicMs() - atMs, inRow: this.#failuresInRow };
  }

  /**
   * Asks the login service to check credentials, and returns `null` if it rejects them. Rejects with
   * `not_ready` if the service fails, or with `shutting_down`.
   */
  async ask(question: LoginQuestion): Promise<ServiceIdentity | null> {
    const { clock } = this.#options;
    const startMs = clock.monotonicMs();
    let outcome: Outcome = "refused";
    try {
      const accepted = this.#checked(await this.#inTime(question), question);
      if (accepted !== null) outcome = "accepted";
      this.#failuresInRow = 0;
      return accepted;
    } catch (error) {
      outcome = error === TIMED_OUT ? "timeout" : error instanceof InvalidResponse ? "invalid" : "failed";
      throw this.#isClosed ? new JangadaError("shutting_down") : this.#failed(outcome, error, question);
    } finally {
      this.counts.set(outcome, (this.counts.get(outcome) ?? 0) + 1);
      this.seconds.set(outcome, (this.seconds.get(outcome) ?? 0) + (clock.monotonicMs() - startMs) / 1_000);
    }
  }

  /**
   * Records a login service problem that no single request reveals, such as the service being too slow for
   * the load.
   */
  noteTrouble(reason: string): void {
    if (this.#failuresInRow === 0) this.#failure = { reason, atMs: this.#options.clock.monotonicMs() };
    this.#log.warn(reason, { reason }, "logins are refused, because the login service is too slow for them");
  }

  close(): void {
    this.#isClosed = true;
    for (const controller of this.#open) controller.abort();
  }

  /** Calls the login service with a timeout, which applies even if the service ignores its abort signal. */
  #inTime(question: LoginQuestion): Promise<unknown> {
    if (this.#isClosed) return Promise.reject(TIMED_OUT);
    const { ask, clock, timeoutMs } = this.#options;
    const controller = new AbortController();
    const { signal } = controller;
    const cancel = clock.after(timeoutMs, () => controller.abort());
    this.#open.add(controller);
    return new Promise((resolve, reject) => {
      signal.addEventListener("abort", () => reject(TIMED_OUT));
      Promise.resolve(ask({ ...question }, { signal })).then(resolve, reject);
    }).finally(() => {
      cancel();
      this.#open.delete(controller);
    });
  }

  #checked(response: unknown, question: LoginQuestion): ServiceIdentity | null {
    if (response === null || response === undefined || response === false) return null;
    const nowMs = this.#options.clock.nowMs();
    const warn = (warning: string): void => {
      // Redact the filter quoted in the warning if it contains the password or token. The user name is not
      // checked, because filters are often built from it and are not secret.
      const shown = quotesSecret(warning, { ...question, user: "" })
        ? warning.replace(/".*": /, "")
        : warning;
      this.#log.warn(
        warning.replace(/".*": /, ""),
        { warning: shown },
        "the login service's response looks wrong",
      );
    };
    const accepted = parseServiceIdentity(response, nowMs, warn);
    if (accepted.expiresAtMs === 0 || accepted.expiresAtMs > nowMs) return accepted;
    warn("the login has expired already, and is refused; if it should not have, compare the clocks");
    return null;
  }

  #failed(outcome: Outcome, error: unknown, question: LoginQuestion): JangadaError {
    const { clock, timeoutMs } = this.#options;
    const own = ownReason(error, timeoutMs);
    const reason = own ?? "the function has thrown an error, which the node's log shows";
    this.#failure = { reason, atMs: clock.monotonicMs() };
    this.#failuresInRow += 1;
    const facts = { outcome, reason: own ?? `the function has thrown ${thrownText(error, question)}` };
    this.#log.warn(outcome, facts, "the login service has failed, and the client was told to try again");
    // Return a generic error, so that an unauthenticated client learns nothing about the service.
    return new JangadaError("not_ready", "the login service cannot check credentials now; try again", {
      retryAfterSeconds: 5,
    });
  }
}

/**
 * Describes a failure that the node detected itself. Returns `null` for an error thrown by the `authenticate`
 * function.
 */
function ownReason(error: unknown, timeoutMs: number): string | null {
  if (error === TIMED_OUT) return `it did not respond within ${timeoutMs} ms`;
  if (error instanceof InvalidResponse) return `its response is not valid: ${error.message}`;
  return error instanceof NoResponse ? error.message : null;
}

function thrownText(error: unknown, question: LoginQuestion): string {
  if (!(error instanceof Error)) return "a value that is no Error";
  const text = `${error.name}: ${error.message}`.slice(0, ERROR_LENGTH_MAX);
  return quotesSecret(text, question)
    ? "an error that is not shown, because it may quote the credentials"
    : text;
}
