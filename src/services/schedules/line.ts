/** One user's schedules that are due, by the last time that each has missed. */
import { DueTimes } from "../../state-machine/due-times.js";

export interface Place {
  readonly number: number;
  /** The schedule's last missed time as of `foundMs`. It can only have grown since, so it is checked when the place comes first. */
  readonly dueMs: number;
  /** 0 if `dueMs` is only its first missed time. */
  readonly foundMs: number;
}

export class Line {
  readonly #numbers = new Set<number>();
  readonly #places = new DueTimes<Place>();

  get size(): number {
    return this.#numbers.size;
  }

  /** A schedule that is in line already keeps its place. */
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
