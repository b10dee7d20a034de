/** Commits a bridge's job acknowledgements in order, batching many into one command. */
import type { JobAcknowledgement } from "../../../state-machine/command.js";
import { beforeRetry, type ConsumerParts, submit } from "../parts.js";

export class AckBatcher {
  readonly #parts: ConsumerParts;
  readonly #consumer: number;
  readonly #committed: () => void;
  /** The acknowledgements that are not yet committed, keyed by job number. */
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

  /** Returns whether the job has a pending acknowledgement that reports a failure ("failed" or "retry"). */
  setsAside(job: number): boolean {
    const outcome = this.#pending.get(job)?.outcome;
    return outcome === "failed" || outcome === "retry";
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
