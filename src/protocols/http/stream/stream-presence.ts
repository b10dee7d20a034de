/**
 * Shows an event stream's client as online, on the topic given in `?presence=`, for as long as the stream is
 * open. The client is registered before the stream opens, so that a failure can still be sent as an HTTP
 * error.
 */
import type { Identity } from "../../../base/access/model.js";
import { JangadaError } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import type { Hold, PresenceRequest, PresenceService } from "../../../services/presences.js";
import { accessError } from "../access/requirement.js";

export class StreamPresence {
  /**
   * Called when the client loses permission to write to the topic on which its online status is published. It
   * does nothing until the client's event stream is open, and is then replaced by a function that closes the
   * stream.
   */
  onRevoked: () => void = () => undefined;
  readonly #hold: Hold;
  readonly #holdForRenewal: () => Hold;
  readonly #topic: string;
  readonly #identity: Identity;
  #isRevoked = false;

  /**
   * Starts registering the client as online on `request.topic`. The caller must have checked that the client
   * may write that topic.
   */
  constructor(presences: Pick<PresenceService, "hold">, request: PresenceRequest, identity: Identity) {
    this.#topic = request.topic;
    this.#identity = identity;
    const ended = (): void => {
      this.#isRevoked = true;
      this.onRevoked();
    };
    this.#hold = presences.hold({ ...request, identity, clientId: "", ended });
    this.#holdForRenewal = () =>
      presences.hold({ ...request, graceMs: limits.renewalGraceMs, identity, clientId: "", ended });
  }

  /**
   * Waits until the client is registered as online, and rejects if the cluster refuses that. The lack of a
   * leader does not count as a refusal. It is temporary, whereas a browser stops reconnecting for good after
   * an error response.
   */
  async accepted(): Promise<void> {
    const code = await this.#hold.refusal;
    this.assertHeld();
    if (code === null) return;
    const cause = new JangadaError(code).message;
    throw new JangadaError(code, `the presence at ${JSON.stringify(this.#topic)} was refused: ${cause}`);
  }

  /**
   * Throws an authorization error if the client has lost permission to write the topic that shows it as
   * online.
   */
  assertHeld(): void {
    if (this.#isRevoked) throw accessError(this.#identity, `write ${JSON.stringify(this.#topic)}`);
  }

  /**
   * Keeps the client shown as online for `limits.renewalGraceMs`, so that it does not appear offline when the
   * server forces it to reconnect. This overrides a shorter `?grace=`.
   *
   * Resolves to false if the cluster refuses for lack of capacity. Do not force a reconnect then, because the
   * new stream would be refused too.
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
