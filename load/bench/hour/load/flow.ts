/**
 * Schedules one kind of load, and checks its deliveries. Message n is due n / rate seconds after the start, and goes
 * to topic n % topics. A reader therefore tracks only its next expected number, however long the run is.
 */
import { formatNumber } from "../../../lib/table.ts";

export class Flow {
  readonly topics: number;
  readonly messages: number;
  readonly #rate: number;
  readonly #onLatency: (ms: number) => void;
  readonly #faults = { SKIPPED: 0, "DOUBLED OR LATE": 0, ASTRAY: 0 };
  #failure: string | undefined;
  /** The start of the schedule, on the clock of `performance.now()`. */
  startMs = Number.POSITIVE_INFINITY;
  #sent = 0;
  #acknowledged = 0;
  /** Deliveries that the readers still expect until the end of the run. */
  #awaited = 0;

  constructor(topics: number, rate: number, seconds: number, onLatency: (ms: number) => void) {
    this.topics = topics;
    this.messages = Math.ceil(rate * seconds);
    this.#rate = rate;
    this.#onLatency = onLatency;
  }

  dueMs(message: number): number {
    return this.startMs + (message * 1000) / this.#rate;
  }

  sendDue(nowMs: number, send: (message: number, topic: number) => void): void {
    for (; this.#sent < this.messages && this.dueMs(this.#sent) <= nowMs; this.#sent += 1)
      send(this.#sent, this.#sent % this.topics);
  }

  acknowledge(): void {
    this.#acknowledged += 1;
  }

  fail(reason: string): void {
    this.#failure ??= reason;
  }

  /**
   * Adds a reader that expects message `first`, and every later message of the same topic whose number is below `end`.
   * Call the returned function for each delivery. If the reader has reconnected, pass the time at which the reconnect
   * was due as `backMs`, so that the time offline does not count as latency.
   */
  reader(first: number, end = this.messages): (message: number, backMs?: number) => void {
    let next = first;
    this.#awaited += Math.max(0, Math.ceil((end - first) / this.topics));
    return (message, backMs = Number.NEGATIVE_INFINITY) => {
      const isMeant = message >= first && message < Math.min(end, this.#sent);
      if (!isMeant || (message - first) % this.topics !== 0) this.#faults.ASTRAY += 1;
      else if (message < next) this.#faults["DOUBLED OR LATE"] += 1;
      else {
        const skipped = (message - next) / this.topics;
        this.#faults.SKIPPED += skipped;
        this.#awaited -= skipped + 1;
        next = message + this.topics;
        this.#onLatency(performance.now() - Math.max(this.dueMs(message), backMs));
      }
    };
  }

  /** Whether the verdict is final, because everything has arrived or the flow has failed. */
  get isOver(): boolean {
    return this.#failure !== undefined || (this.#awaited === 0 && this.#acknowledged >= this.messages);
  }

  /** The verdict: "ok", or a list of the faults. */
  get proof(): string {
    const counts = {
      UNACKNOWLEDGED: this.messages - this.#acknowledged,
      MISSING: this.#awaited,
      ...this.#faults,
    };
    const faults = Object.entries(counts).flatMap(([fault, count]) =>
      count === 0 ? [] : [`${formatNumber(count)} ${fault}`],
    );
    if (this.#failure !== undefined) faults.unshift(`FAILED: ${this.#failure}`);
    return faults.join(", ") || "ok";
  }
}
