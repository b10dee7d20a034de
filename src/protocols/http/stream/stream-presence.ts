/**
 * Manages the presence that an event stream holds. It is acquired before the stream opens, so that a failure
 * can still be sent as an HTTP error.
 */
import type { Identity } from "../../../base/access/model.js";
import { JangadaError } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import type { Hold, PresenceRequest, PresenceService } from "../../../services/presences.js";
import { accessError } from "../access/requirement.js";

export class StreamPresence {
  /**
   * Called when the client loses permission to write the presence topic. It is set once the stream is open.
   */
  onRevoked: () => void = () => undefined;
  readonly #hold: Hold;
  readonly #holdForRenewal: () => Hold;
  readonly #topic: string;
  readonly #identity: Identity;
  #isRevoked = false;

  /** Acquires the presence. The caller must have checked the client's permission to write its topic. */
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
   * Waits for the presence to be registered, and rejects if the cluster refuses it. A missing leader is not
   * treated as an error, because a browser would stop reconnecting.
   */
  async accepted(): Promise<void> {
    const code = await this.#hold.refusal;
    this.assertHeld();
    if (code === null) return;
    const cause = new JangadaError(code).message;
    throw new JangadaError(code, `the presence at ${JSON.stringify(this.#topic)} was refused: ${cause}`);
  }

  /** Throws an access error if the permission to write the presence topic has been revoked. */
  assertHeld(): void {
    if (this.#isRevoked) throw accessError(this.#identity, `write ${JSON.stringify(this.#topic)}`);
  }

  /**
   * Keeps the presence alive across a forced reconnect, however short its grace period, by briefly acquiring
   * it again with `limits.renewalGraceMs`. Resolves to false if the cluster has no capacity for that, in
   * which case it would also reject the client's next stream.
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
