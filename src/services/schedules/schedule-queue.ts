/**
 * A priority queue of one user's recurring schedules that are waiting to publish, ordered by when each was
 * last due.
 */
import { DueTimes } from "../../state-machine/due-times.js";

export interface QueuedSchedule {
  readonly number: number;
  /**
   * When the schedule was last due, which is the queue's sort key. It becomes outdated if the schedule is due
   * again while it waits. An update can only move the entry further back, so it is enough to update it when
   * it reaches the front.
   */
  readonly dueMs: number;
  /**
   * When `dueMs` was updated to the schedule's latest due time. It is 0 if `dueMs` is still the time at which
   * the schedule first became due.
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
