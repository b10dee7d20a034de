/**
 * Counts the QoS 0 publishes that a connection's full queue drops. They are reported once for each read from the
 * socket, and reading then pauses, because a flood would otherwise use the CPU time of other users' clients.
 */
import { Pause } from "./connection.js";
import type { PublishingClient } from "./publisher.js";
import { reportDiscarded } from "./refusal-notices.js";

/** The pause after a read is this many times as long as dropping took. It stays short, so that pings are still read. */
const PAUSE_FACTOR = 19;
const PAUSE_MS_MAX = 250;

export class Overflow {
  readonly #client: PublishingClient;
  #dropped = 0;
  #begunMs = 0;

  constructor(client: PublishingClient) {
    this.#client = client;
  }

  drop(): void {
    if (this.#dropped === 0) this.#begunMs = this.#client.context.clock.monotonicMs();
    this.#dropped += 1;
  }

  report(): void {
    if (this.#dropped === 0) return;
    const client = this.#client;
    const { clock } = client.context;
    client.access.account.refuse(this.#dropped);
    reportDiscarded(client, this.#dropped, "the queue was full");
    this.#dropped = 0;
    const pauseMs = Math.min(PAUSE_FACTOR * (clock.monotonicMs() - this.#begunMs), PAUSE_MS_MAX);
    if (pauseMs < 1) return;
    client.connection.pause(Pause.Cooldown);
    clock.after(pauseMs, () => client.unpause(Pause.Cooldown));
  }
}
