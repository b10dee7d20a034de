/**
 * Counts the QoS 0 publishes that a connection's full queue drops. They are reported once for each read from the
 * socket. Reading then pauses, because a flood would otherwise use the CPU time of other users' clients. It also does
 * while the user's overdraft is used up, so that reconnecting does not avoid the pauses.
 */
import { Pause } from "./connection.ts";
import type { PublishingClient } from "./publisher.ts";
import { reportDiscarded } from "./refusal-notices.ts";

/** The pause after a read is this many times as long as the read took. It stays short, so that pings are still read. */
const PAUSE_FACTOR = 19;
const PAUSE_MS_MAX = 250;

export class Overflow {
  readonly #client: PublishingClient;
  #dropped = 0;
  #begunMs: number | null = null;

  constructor(client: PublishingClient) {
    this.#client = client;
  }

  /** Called for a publish that is part of a flood. */
  noteFlood(): void {
    this.#begunMs ??= this.#client.context.clock.monotonicMs();
  }

  drop(): void {
    this.noteFlood();
    this.#dropped += 1;
  }

  /** Called after each read, and when the connection ends. */
  report(): void {
    if (this.#begunMs === null) return;
    const client = this.#client;
    const { clock } = client.context;
    client.access.account.refuse(this.#dropped);
    if (this.#dropped > 0) reportDiscarded(client, this.#dropped, "the queue was full");
    const pauseMs = Math.min(PAUSE_FACTOR * (clock.monotonicMs() - this.#begunMs), PAUSE_MS_MAX);
    this.#dropped = 0;
    this.#begunMs = null;
    if (pauseMs < 1) return;
    client.connection.pause(Pause.Cooldown);
    clock.after(pauseMs, () => client.unpause(Pause.Cooldown));
  }
}
