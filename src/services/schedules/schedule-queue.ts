/**
 * A priority queue of one user's recurring schedules that are waiting to publish, ordered by when each was
 * last due.
 */
import { DueTimes } from "../../state-machine/due-times.js";

export interface QueuedSchedule {
  readonly number: number;
  /**
   * When the schedule was last due. The queue is sorted by this time, earliest first.
   *
   * If the schedule becomes due again while queued, the time is corrected only when the entry reaches the
   * front. That is soon enough, because a correction can only move the entry further back.
   */
  readonly dueMs: number;
  /**
   * A queued schedule that has become due again is moved back in the queue. This is when that happened, or 0
   * if it has not. It keeps a schedule that fires very often from being moved back forever.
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
