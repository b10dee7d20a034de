/** The presence of one stream. It is held before the stream opens, so that a refusal can still be answered as a problem. */
import type { Login } from "../../../base/access/model.js";
import { JangadaError } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import type { Hold, PresenceRequest, Presences } from "../../../services/presences.js";
import { refusal } from "../access/requirement.js";

export class StreamPresence {
  /** Called when the right to write the topic has ended. The open stream sets it. */
  onRevoked: () => void = () => undefined;
  readonly #hold: Hold;
  readonly #holdForRenewal: () => Hold;
  readonly #topic: string;
  readonly #login: Login;
  #isRevoked = false;

  /** The caller has checked the login's right to write the topic. */
  constructor(presences: Pick<Presences, "hold">, request: PresenceRequest, login: Login) {
    this.#topic = request.topic;
    this.#login = login;
    const ended = (): void => {
      this.#isRevoked = true;
      this.onRevoked();
    };
    this.#hold = presences.hold({ ...request, login, clientId: "", ended });
    this.#holdForRenewal = () =>
      presences.hold({ ...request, graceMs: limits.renewalGraceMs, login, clientId: "", ended });
  }

  /** Rejects if the cluster has refused the presence. A missing leader is no refusal: a browser would give up for good. */
  async accepted(): Promise<void> {
    const code = await this.#hold.refusal;
    this.assertHeld();
    if (code === null) return;
    const cause = new JangadaError(code).message;
    throw new JangadaError(code, `the presence at ${JSON.stringify(this.#topic)} was refused: ${cause}`);
  }

  /** Throws the refusal if the right has ended since the hold began. */
  assertHeld(): void {
    if (this.#isRevoked) throw refusal(this.#login, `write ${JSON.stringify(this.#topic)}`);
  }

  /**
   * Makes the presence outlast a renewal of its stream, however short its grace is, by a second hold that ends at once. Resolves with
   * false if the cluster has no room for a hold: it would refuse the client's next stream too.
   */
  async prolong(): Promise<boolean> {
    const hold = this.#holdForRenewal();
    const code = await hold.refusal;
    hold.release();
    return code === null;
  }

  release(): void {
    this.#hold.release();
  }
}
