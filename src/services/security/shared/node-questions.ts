/** A worker's questions about logins to its node's own process. A refusal travels as a value, with its code. */
import { type ErrorCode, JangadaError } from "../../../base/errors.js";
import { sourceOf } from "../guesses.js";
import { LoginQueue } from "../login-queue.js";

export type Answered<Verdict> =
  | { readonly verdict: Verdict }
  | { readonly code: ErrorCode; readonly detail: string; readonly retryAfterSeconds: number | undefined };

/** A worker's link takes 10,000 open calls. Passwords and the login service each get so many, and reads of the store the rest. */
const QUESTIONS_MAX = 4_096;

export class NodeQuestions<Question extends { readonly address: string }, Verdict> {
  readonly #ask: (question: Question) => Promise<Answered<Verdict>>;
  /** One source leaves some places to the others. */
  readonly #queue = new LoginQueue(QUESTIONS_MAX, 0.75 * QUESTIONS_MAX);

  constructor(ask: (question: Question) => Promise<Answered<Verdict>>) {
    this.#ask = ask;
  }

  /** `bytes` is the memory that the question holds while it waits. */
  ask(question: Question, bytes: number): Promise<Verdict> {
    return this.#queue
      .run(sourceOf(question.address), 1, bytes, () => this.#ask(question))
      .then(verdictOf, unanswered);
  }
}

function verdictOf<Verdict>(answer: Answered<Verdict>): Verdict {
  if ("verdict" in answer) return answer.verdict;
  const { code, detail, retryAfterSeconds } = answer;
  throw new JangadaError(code, detail, retryAfterSeconds === undefined ? {} : { retryAfterSeconds });
}

function unanswered(cause: unknown): never {
  const options = { cause, retryAfterSeconds: 1 };
  throw new JangadaError("not_ready", "the node cannot check passwords now; try again", options);
}

/** The node's side. */
export async function answered<Verdict>(
  decide: () => Verdict | Promise<Verdict>,
): Promise<Answered<Verdict>> {
  try {
    return { verdict: await decide() };
  } catch (error) {
    if (!(error instanceof JangadaError)) throw error;
    return { code: error.code, detail: error.message, retryAfterSeconds: error.retryAfterSeconds };
  }
}
