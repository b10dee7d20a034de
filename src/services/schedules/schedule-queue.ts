/** A priority queue of one user's due schedules, ordered by each schedule's last missed occurrence. */
import { DueTimes } from "../../state-machine/due-times.js";

export interface QueuedSchedule {
  readonly number: number;
  /**
   * The schedule's last missed occurrence as of `foundMs`. It can only have increased since then, so it is
   * rechecked only when the entry reaches the front of the queue.
   */
  readonly dueMs: number;
  /** When `dueMs` was computed, or 0 if `dueMs` is still the schedule's first missed occurrence. */
  readonly foundMs: number;
}

export class ScheduleQueue {
  readonly #numbers = new Set<number>();
  readonly #entries = new DueTimes<QueuedSchedule>();

  get size(): number {
    return this.#numbers.size;
  }

  /** Adds a schedule to the queue. A schedule that is already queued keeps its position. */
  add(entry: QueuedSchedule): void {
    if (this.#numbers.has(entry.number)) return;
    this.#numbers.add(entry.number);
    this.#entries.changed(entry);
  }

  take(): QueuedSchedule | undefined {
    const entry = this.#entries.take(Number.POSITIVE_INFINITY);
    if (entry !== undefined) this.#numbers.delete(entry.number);
    return entry;
  }
}
