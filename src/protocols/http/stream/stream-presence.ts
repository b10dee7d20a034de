/**
 * Shows an event stream's client as online, on the topic given in `?presence=`, for as long as the stream is
 * open. The client is registered before the stream opens, so that a failure can still be sent as an HTTP
 * error.
 */
import type { Identity } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { Hold, PresenceRequest, PresenceService } from "../../../services/presences.ts";
import { accessError } from "../access/requirement.ts";

export class StreamPresence {
  /**
   * Called when the client loses write permission for the topic that shows it as online. The default does
   * nothing. Once the client's event stream is open, the server sets this to a function that closes the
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
    const held = { ...request, identity, clientId: "", ended };
    this.#hold = presences.hold(held);
    this.#holdForRenewal = () =>
      presences.hold({ ...held, graceMs: limits.renewalGraceMs, replacesInfo: false });
  }

  /**
   * Waits until the client is registered as online, and rejects if the cluster refuses the registration.
   *
   * It does not reject merely because there is no Raft leader. The client would get an error response, and a
   * browser's `EventSource` would then give up for good over a temporary outage.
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
    if (this.#isRevoked)
      throw accessError(
        this.#identity,
        `write ${JSON.stringify(this.#topic)}`,
        "the permission was revoked, or a deny rule applies",
      );
  }

  /**
   * Call this before forcing the client to reconnect. It keeps the client shown as online for
   * `limits.renewalGraceMs`, even if the client asked for a shorter `?grace=`, so that the reconnect goes
   * unnoticed.
   *
   * Resolves to false if the cluster has no capacity for this registration. Do not force the reconnect then,
   * because the client's new stream would be refused for the same reason.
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
