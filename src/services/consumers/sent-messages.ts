/**
 * Remembers which messages a bridge or a webhook may have sent. One lease can cover several attempts, for example
 * across a reconnect, so only the sending process knows that a skipped message has never left it.
 */
import type { JobAcknowledgement } from "../../state-machine/command.ts";
import type { Lease } from "../../state-machine/effects.ts";
import { ackOf, type ConsumerParts } from "./parts.ts";

export class SentMessages {
  /** No message after this position has been sent. Another process may have sent those from before the start. */
  #through: number;

  constructor(parts: Pick<ConsumerParts, "machine">) {
    this.#through = parts.machine().head;
  }

  note(position: number): void {
    this.#through = Math.max(this.#through, position);
  }

  /** Returns the acknowledgement for a job. A skipped job that cannot have been sent before is `unsent`. */
  ackOf(lease: Lease, outcome: JobAcknowledgement["outcome"], reason = ""): JobAcknowledgement {
    return ackOf(lease, outcome === "skip" && lease.position > this.#through ? "unsent" : outcome, reason);
  }
}
