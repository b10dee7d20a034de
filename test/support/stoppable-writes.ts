/** A write scheduler that a test can stop, as if every sender had used up its share. */
import type { Sender, Writes } from "../../src/replica/scheduling/write-scheduler.ts";

const ALWAYS: Writes = { isBusy: false, waiting: 0, take: () => true, cancel: () => undefined };

export class StoppableWrites implements Writes {
  /** The scheduler that decides while this one is not stopped. */
  real: Writes = ALWAYS;
  #isStopped = false;
  readonly #waiting = new Set<Sender>();

  get isBusy(): boolean {
    return this.#isStopped || this.real.isBusy;
  }

  get waiting(): number {
    return this.#waiting.size + this.real.waiting;
  }

  take(sender: Sender, work: number): boolean {
    if (!this.#isStopped || sender.isWaiting) return this.real.take(sender, work);
    this.#waiting.add(sender);
    return false;
  }

  cancel(sender: Sender): void {
    this.#waiting.delete(sender);
    this.real.cancel(sender);
  }

  stop(): void {
    this.#isStopped = true;
  }

  resume(): void {
    this.#isStopped = false;
    for (const sender of this.#waiting) if (this.#waiting.delete(sender)) sender.onTurn(0);
  }
}
