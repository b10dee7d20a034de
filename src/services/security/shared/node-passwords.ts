/**
 * Lets a worker delegate password checks to its node's main process. Failed attempts on all workers then
 * share one rate limit, and each slow hash is computed once, on one thread. Workers cache no results, because
 * a cache hit would tell a throttled client that its guess was correct.
 */
import { isGeneratedPassword, type Passwords } from "../password-checker.js";
import { type Answered, answered, NodeQuestions } from "./node-questions.js";

export interface PasswordQuestion {
  readonly user: string;
  readonly hash: string;
  /** The submitted password, encoded in base64. */
  readonly password: string;
  readonly address: string;
}

export type PasswordAnswer = Answered<boolean>;

export class NodePasswords implements Pick<Passwords, "fits"> {
  readonly #questions: NodeQuestions<PasswordQuestion, boolean>;

  constructor(ask: (question: PasswordQuestion) => Promise<PasswordAnswer>) {
    this.#questions = new NodeQuestions(ask);
  }

  fits(user: string, hash: string, given: Uint8Array, address: string): boolean | Promise<boolean> {
    if (given.length === 0) return false;
    if (isGeneratedPassword(hash, given)) return true;
    const question = { user, hash, password: Buffer.from(given).toString("base64"), address };
    return this.#questions.ask(question, question.password.length + user.length);
  }
}

/** Handles a worker's password check in the node's main process. */
export function answerPassword(
  passwords: Pick<Passwords, "fits">,
  { user, hash, password, address }: PasswordQuestion,
): Promise<PasswordAnswer> {
  return answered(() => passwords.fits(user, hash, Buffer.from(password, "base64"), address));
}
