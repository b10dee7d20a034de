/**
 * A priority queue of one user's recurring schedules that are waiting to publish, ordered by when each was
 * last due.
 */
import { DueTimes } from "../../state-machine/due-times.js";

export interface QueuedSchedule {
  readonly number: number;
  /**
   * When the recurring schedule was last due to publish. The queue is sorted by this time, earliest first.
   *
   * The value goes stale if the schedule's next occurrence passes while it waits. It is enough to update it
   * when the schedule reaches the front, since a later time can only move it back.
   */
  readonly dueMs: number;
  /**
   * When this recurring schedule was moved back in the queue, or 0 if it has not been. A schedule is moved
   * back if its next occurrence passes while it waits. Recording that keeps a very frequent schedule from
   * being moved back again and again, and never publishing.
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
