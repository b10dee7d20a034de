/**
 * Authentication requests from a worker to its node's main process. Errors are returned as values, with their
 * codes.
 */
import { type ErrorCode, JangadaError } from "../../../base/errors.ts";
import { AuthenticationQueue } from "../authentication-queue.ts";
import { sourceOf } from "../guess-limiter.ts";

export type AuthenticationResponse<Verdict> =
  | { readonly verdict: Verdict }
  | { readonly code: ErrorCode; readonly detail: string; readonly retryAfterSeconds: number | undefined };

/**
 * How many password checks a worker process may have pending at the main process. The same limit applies
 * separately to login service requests. Together they stay below the connection's limit of 10,000 pending
 * calls, which leaves room for reading messages.
 */
const REQUESTS_MAX = 4_096;

export class NodeRequests<Question extends { readonly address: string }, Verdict> {
  readonly #ask: (question: Question) => Promise<AuthenticationResponse<Verdict>>;
  /**
   * The queue of requests to the main process. One source address may use at most 75% of the concurrent
   * requests.
   */
  readonly #queue = new AuthenticationQueue(REQUESTS_MAX, 0.75 * REQUESTS_MAX);

  constructor(ask: (question: Question) => Promise<AuthenticationResponse<Verdict>>) {
    this.#ask = ask;
  }

  /**
   * Sends an authentication request to the main process. `bytes` is the memory that it holds while queued.
   */
  ask(question: Question, bytes: number): Promise<Verdict> {
    return this.#queue
      .run(sourceOf(question.address), 1, bytes, () => this.#ask(question))
      .then(verdictOf, throwNoResponse);
  }
}

function verdictOf<Verdict>(response: AuthenticationResponse<Verdict>): Verdict {
  if ("verdict" in response) return response.verdict;
  const { code, detail, retryAfterSeconds } = response;
  throw new JangadaError(code, detail, retryAfterSeconds === undefined ? {} : { retryAfterSeconds });
}

function throwNoResponse(cause: unknown): never {
  const options = { cause, retryAfterSeconds: 1 };
  throw new JangadaError("not_ready", "the node cannot check passwords now; try again", options);
}

/**
 * Runs an authentication check in the main process, and converts its result or error into a response for the
 * worker.
 */
export async function toAuthenticationResponse<Verdict>(
  decide: () => Verdict | Promise<Verdict>,
): Promise<AuthenticationResponse<Verdict>> {
  try {
    return { verdict: await decide() };
  } catch (error) {
    if (!(error instanceof JangadaError)) throw error;
    return { code: error.code, detail: error.message, retryAfterSeconds: error.retryAfterSeconds };
  }
}
