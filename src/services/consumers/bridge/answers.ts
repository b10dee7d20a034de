/** Commits a bridge's answers to its jobs in their order, many in one command. */
import type { Acknowledgement } from "../../../state-machine/command.js";
import { beforeRetry, type ConsumerParts, submit } from "../parts.js";

export class Answers {
  readonly #parts: ConsumerParts;
  readonly #consumer: number;
  readonly #committed: () => void;
  /** Not yet committed, by the number of the job. */
  readonly #pending = new Map<number, Acknowledgement>();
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

  /** Whether the job's answer will set it aside. */
  setsAside(job: number): boolean {
    const outcome = this.#pending.get(job)?.outcome;
    return outcome === "failed" || outcome === "retry";
  }

  add(ack: Acknowledgement): void {
    this.#pending.set(ack.job, ack);
    if (this.#isCommitting) return;
    this.#isCommitting = true;
    this.#parts.clock.soon(() => void this.#commit());
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Repeats a command that fails, because a bridge's lease has no deadline in the machine. */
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
