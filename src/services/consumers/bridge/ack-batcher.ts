/**
 * Records in the Raft log what became of each message that a bridge had to forward, such as delivered or
 * failed. These acknowledgements are committed in order, many per command.
 */
import type { JobAcknowledgement } from "../../../state-machine/command.ts";
import { submit } from "../../queues/parts.ts";
import { beforeRetry, type ConsumerParts } from "../parts.ts";

export class AckBatcher {
  readonly #parts: ConsumerParts;
  readonly #consumer: number;
  readonly #committed: () => void;
  /**
   * The outcomes of forwarded messages that are not yet committed to the Raft log. The key is the message's
   * number in the bridge's delivery queue.
   */
  readonly #pending = new Map<number, JobAcknowledgement>();
  #isCommitting = false;
  #isStopped = false;

  constructor(parts: ConsumerParts, consumer: number, committed: () => void) {
    this.#parts = parts;
    this.#consumer = consumer;
    this.#committed = committed;
  }

  get isEmpty(): boolean {
    return this.#pending.size === 0;
  }

  has(job: number): boolean {
    return this.#pending.has(job);
  }

  /**
   * Returns whether the bridge has reported a message as failed or has released it, and that report is not
   * committed yet. `job` is the message's number in the delivery queue.
   */
  setsAside(job: number): boolean {
    const outcome = this.#pending.get(job)?.outcome;
    return outcome === "failed" || outcome === "retry" || outcome === "release";
  }

  add(ack: JobAcknowledgement): void {
    this.#pending.set(ack.job, ack);
    if (this.#isCommitting) return;
    this.#isCommitting = true;
    this.#parts.clock.soon(() => void this.#commit());
  }

  stop(): void {
    this.#isStopped = true;
  }

  /**
   * Tells the cluster which messages the bridge has finished with, and retries until all these
   * acknowledgements are committed. None may be lost: a message assigned to a bridge has no timeout, and
   * would stay in progress forever.
   */
  async #commit(): Promise<void> {
    const parts = this.#parts;
    while (this.#pending.size > 0 && !this.#isStopped) {
      const acks = [...this.#pending.values()];
      const result = await submit(parts, { kind: "ack", consumer: this.#consumer, acks });
      if (result.kind === "failed") await beforeRetry(parts);
      else {
        for (const { job } of acks) this.#pending.delete(job);
        this.#committed();
      }
    }
    this.#isCommitting = false;
  }
}
