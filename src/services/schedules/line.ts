/** A priority queue of one user's due schedules, ordered by each schedule's last missed occurrence. */
import { DueTimes } from "../../state-machine/due-times.js";

export interface Place {
  readonly number: number;
  /**
   * The schedule's last missed occurrence as of `foundMs`. It can only have increased since then, so it is
   * rechecked only when the entry reaches the front of the queue.
   */
  readonly dueMs: number;
  /** When `dueMs` was computed, or 0 if `dueMs` is still the schedule's first missed occurrence. */
  readonly foundMs: number;
}

export class Line {
  readonly #numbers = new Set<number>();
  readonly #places = new DueTimes<Place>();

  get size(): number {
    return this.#numbers.size;
  }

  /** Adds a schedule to the queue. A schedule that is already queued keeps its position. */
  add(place: Place): void {
    if (this.#numbers.has(place.number)) return;
    this.#numbers.add(place.number);
    this.#places.changed(place);
  }

  take(): Place | undefined {
    const place = this.#places.take(Number.POSITIVE_INFINITY);
    if (place !== undefined) this.#numbers.delete(place.number);
    return place;
  }
}
