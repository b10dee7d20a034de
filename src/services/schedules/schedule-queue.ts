/**
 * A priority queue of one user's recurring schedules that are waiting to publish, ordered by when each was
 * last due.
 */
import { DueTimes } from "../../state-machine/due-times.ts";

export interface QueuedSchedule {
  readonly number: number;
  /**
   * When the recurring schedule became due to publish. The queue is sorted by this time, earliest first. If
   * the schedule becomes due again while it is queued, this time is updated only once it reaches the front.
   */
  readonly dueMs: number;
  /**
   * When this recurring schedule lost its place in the publishing queue because it had become due a second
   * time, or 0 if it has not. It keeps its place the next time that happens. Otherwise a very frequent
   * schedule might never get its turn.
   */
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
