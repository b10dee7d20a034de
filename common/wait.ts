/**
 * Measures how long something has been awaited, in periods of the caller's timer. If elapsed time were used instead,
 * a process that was frozen would find everything overdue as soon as it woke up.
 */
export class Wait<Value> {
  #value: Value | null = null;
  #periods = 0;

  /** What is awaited, or `null` if nothing is. */
  get value(): Value | null {
    return this.#value;
  }

  get periods(): number {
    return this.#periods;
  }

  /** Starts to wait for `value`, unless it is awaited already. `null` ends the wait. */
  set(value: Value | null): void {
    if (value !== this.#value) this.#periods = 0;
    this.#value = value;
  }

  /** Counts a period, and then calls `set`. Returns for how many periods `value` has been awaited. */
  tick(value: Value | null = this.#value): number {
    if (this.#value !== null) this.#periods += 1;
    this.set(value);
    return this.#periods;
  }
}
