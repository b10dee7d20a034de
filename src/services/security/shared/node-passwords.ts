/**
 * Lets a worker process delegate password checks to its node's main process. All workers then share one limit
 * on failed attempts, and each slow hash is computed only once.
 *
 * Workers do not cache results. A cached password would be accepted without consulting that limit, so a
 * blocked attacker could keep guessing.
 */
import { isGeneratedPassword, type Passwords } from "../password-checker.ts";
import { type AuthenticationResponse, NodeRequests, toAuthenticationResponse } from "./node-requests.ts";

export interface PasswordCheckRequest {
  readonly user: string;
  readonly hash: string;
  /** The submitted password, encoded in base64. */
  readonly password: string;
  readonly address: string;
}

export type PasswordCheckResponse = AuthenticationResponse<boolean>;

export class NodePasswords implements Pick<Passwords, "fits"> {
  readonly #questions: NodeRequests<PasswordCheckRequest, boolean>;

  constructor(ask: (question: PasswordCheckRequest) => Promise<PasswordCheckResponse>) {
    this.#questions = new NodeRequests(ask);
  }

  fits(user: string, hash: string, given: Uint8Array, address: string): boolean | Promise<boolean> {
    if (given.length === 0) return false;
    if (isGeneratedPassword(hash, given)) return true;
    const question = { user, hash, password: Buffer.from(given).toString("base64"), address };
    return this.#questions.ask(question, question.password.length + user.length);
  }
}

/** Handles a worker's password check in the node's main process. */
export function handlePasswordCheck(
  passwords: Pick<Passwords, "fits">,
  { user, hash, password, address }: PasswordCheckRequest,
): Promise<PasswordCheckResponse> {
  return toAuthenticationResponse(() => passwords.fits(user, hash, Buffer.from(password, "base64"), address));
}
