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
   * Called when the client loses permission to write the topic that shows it as online. Once the event stream
   * is open, this is set to a function that closes it.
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
   * Waits until the client is registered as online, and rejects if the cluster refuses that. It does not
   * reject if there is no leader, because an error response would make a browser stop reconnecting.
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
   * Keeps the client shown as online while the server forces it to reconnect. It gets `limits.renewalGraceMs`
   * to come back, even if it asked for a shorter grace period.
   *
   * Resolves to false if the cluster has no capacity for that. The client's next stream would then be
   * rejected too.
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
