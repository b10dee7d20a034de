/**
 * A worker has its node's own process check passwords. The guesses at all workers then count together, and each slow hash is
 * computed once, on one thread. A worker remembers no verdict: a throttled client could tell a right guess by it.
 */
import { isGeneratedPassword, type Passwords } from "../password-checker.js";
import { type Answered, answered, NodeQuestions } from "./node-questions.js";

export interface PasswordQuestion {
  readonly user: string;
  readonly hash: string;
  /** In base64. */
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

/** The node's side. */
export function answerPassword(
  passwords: Pick<Passwords, "fits">,
  { user, hash, password, address }: PasswordQuestion,
): Promise<PasswordAnswer> {
  return answered(() => passwords.fits(user, hash, Buffer.from(password, "base64"), address));
}
