/**
 * A worker has its node's own process check passwords. The guesses at all workers then count together, and each slow hash is
 * computed once, on one thread. A worker remembers no verdict: a throttled client could tell a right guess by it.
 */
import { type ErrorCode, JangadaError } from "../../errors.js";
import { FairQueue } from "../fair-queue.js";
import { sourceOf } from "../guesses.js";
import { isGeneratedPassword, type Passwords } from "../password-checker.js";

export interface PasswordQuestion {
  readonly user: string;
  readonly hash: string;
  /** In base64. */
  readonly password: string;
  readonly address: string;
}

export type PasswordAnswer =
  | { readonly fits: boolean }
  | { readonly code: ErrorCode; readonly detail: string; readonly retryAfterSeconds: number | undefined };

/** A worker's link takes 10,000 open calls, and reads of the store need some of them. */
const QUESTIONS_MAX = 4_096;

export class NodePasswords implements Pick<Passwords, "fits"> {
  readonly #ask: (question: PasswordQuestion) => Promise<PasswordAnswer>;
  readonly #queue = new FairQueue(QUESTIONS_MAX);

  constructor(ask: (question: PasswordQuestion) => Promise<PasswordAnswer>) {
    this.#ask = ask;
  }

  fits(user: string, hash: string, given: Uint8Array, address: string): boolean | Promise<boolean> {
    if (given.length === 0) return false;
    if (isGeneratedPassword(hash, given)) return true;
    const question = { user, hash, password: Buffer.from(given).toString("base64"), address };
    const bytes = question.password.length + user.length;
    return this.#queue
      .run(sourceOf(address), 1, bytes, () => this.#ask(question))
      .then(verdictOf, unanswered);
  }
}

function verdictOf(answer: PasswordAnswer): boolean {
  if ("fits" in answer) return answer.fits;
  const { code, detail, retryAfterSeconds } = answer;
  throw new JangadaError(code, detail, retryAfterSeconds === undefined ? {} : { retryAfterSeconds });
}

function unanswered(cause: unknown): never {
  const options = { cause, retryAfterSeconds: 1 };
  throw new JangadaError("not_ready", "the node cannot check passwords now; try again", options);
}

/** The node's side. */
export async function answerPassword(
  passwords: Pick<Passwords, "fits">,
  { user, hash, password, address }: PasswordQuestion,
): Promise<PasswordAnswer> {
  try {
    return { fits: await passwords.fits(user, hash, Buffer.from(password, "base64"), address) };
  } catch (error) {
    if (!(error instanceof JangadaError)) throw error;
    return { code: error.code, detail: error.message, retryAfterSeconds: error.retryAfterSeconds };
  }
}
