/** Decides when publishers have to be slowed down, because commits do not keep up with this node's commands. */

import { THRESHOLDS } from "../admission/thresholds.js";
import type { Batch } from "./batch.js";
import type { SubmitterOptions } from "./submitter-options.js";

const { startRatio, queueMs, queueBytesMin } = THRESHOLDS.backpressure;

type Options = Pick<SubmitterOptions, "clock" | "ledger" | "limits">;

export class Backpressure {
  readonly #options: Options;
  readonly #closed: readonly Batch[];
  readonly #inFlight: readonly Batch[];
  /**
   * Roughly how many bytes of this node's commands were applied in the last `queueMs`. Backpressure compares
   * it with the bytes still waiting, to tell whether commits are keeping up. It is an exponentially decaying
   * sum, last updated at `#appliedMs`.
   */
  #appliedBytes = 0;
  #appliedMs = 0;
  #drained: (() => void)[] = [];

  /** `closed` and `inFlight` are the submitter's own lists, which it keeps up to date. */
  constructor(options: Options, closed: readonly Batch[], inFlight: readonly Batch[]) {
    this.#options = options;
    this.#closed = closed;
    this.#inFlight = inFlight;
  }

  /**
   * Whether backpressure is needed, because there are too many commands in flight for the queue, the memory
   * or the network. See `Broker.saturated`.
   */
  get saturated(): boolean {
    const { ledger, limits } = this.#options;
    return (
      ledger.bytes > limits.backpressureBytes ||
      ledger.commands > startRatio * limits.submitCommandsMax ||
      ledger.isMemorySaturated ||
      ledger.isSaturatedWithTopics ||
      (this.#closed.length > 0 && this.#isSlow())
    );
  }

  /** Calls `listener` once, when backpressure ends (`saturated` becomes false). */
  onceDrained(listener: () => void): void {
    this.#drained.push(listener);
  }

  /** Calls the listeners of `onceDrained` if backpressure has ended. */
  notifyDrained(): void {
    if (this.#drained.length === 0 || this.saturated) return;
    const listeners = this.#drained;
    this.#drained = [];
    for (const listener of listeners) listener();
  }

  /** Brings the sum of recently applied bytes up to `nowMs`, and adds `bytes` to it. */
  addApplied(bytes: number, nowMs: number): void {
    this.#appliedBytes = this.#appliedBytes * Math.exp((this.#appliedMs - nowMs) / queueMs) + bytes;
    this.#appliedMs = nowMs;
  }

  #isSlow(): boolean {
    const { clock, ledger, limits } = this.#options;
    const nowMs = clock.monotonicMs();
    this.addApplied(0, nowMs);
    if (ledger.bytes > Math.max(queueBytesMin, this.#appliedBytes)) return true;
    return nowMs - (this.#inFlight[0]?.begunMs ?? nowMs) > limits.submitTimeoutMs / 2;
  }
}
