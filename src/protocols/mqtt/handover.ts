/**
 * Makes a rate-limited client's new connection wait for the publishes that its previous one has queued on another
 * process. That process learns of the takeover only from the log, and submits the queue then. If the new connection
 * published first, the state machine would reject the queue, to keep the client's messages in order.
 *
 * The wait usually takes one commit. It also ends if the other process is declared down or takes too long, so that a
 * faulty node cannot block a client that has left it.
 */
import { limits } from "../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import { isSameOwner } from "../../state-machine/effects.ts";
import type { PublishingClient } from "./publisher.ts";

/** The interval between two checks of the replicated state doubles from the first value up to the second. */
const CHECK_MS_MIN = 2;
const CHECK_MS_MAX = 250;

export class Handover {
  readonly #client: PublishingClient;
  readonly #clock: Clock;
  readonly #endsAtMs: number;
  readonly #onOver: () => void;
  #cancelCheck: Cancel | null = null;

  /** Begins to wait if that is necessary. `onOver` is called when such a wait ends. */
  constructor(client: PublishingClient, clock: Clock, onOver: () => void) {
    this.#client = client;
    this.#clock = clock;
    this.#endsAtMs = clock.monotonicMs() + limits.handoverMsMax;
    this.#onOver = onOver;
    if (this.#mustWait()) this.#checkAfter(CHECK_MS_MIN);
  }

  get isWaiting(): boolean {
    return this.#cancelCheck !== null;
  }

  cancel(): void {
    this.#cancelCheck?.();
    this.#cancelCheck = null;
  }

  #checkAfter(ms: number): void {
    this.#cancelCheck = this.#clock.after(ms, () => {
      this.#cancelCheck = null;
      if (this.#mustWait()) this.#checkAfter(Math.min(2 * ms, CHECK_MS_MAX));
      else this.#onOver();
    });
  }

  #mustWait(): boolean {
    const { sessions, endedConnections, nodes } = this.#client.context.broker.state;
    const session = sessions.byNumber(this.#client.session.number);
    if (session === undefined || this.#clock.monotonicMs() >= this.#endsAtMs) return false;
    // An earlier connection to this process needs no wait, because a process's commands are applied in order.
    return endedConnections
      .ownersBefore(session)
      .some((owner) => !isSameOwner(session.owner, owner) && nodes.isUp(owner));
  }
}
