/**
 * Sets optimized for a single element, which they store directly: a one-element `Set` is several times larger
 * than the filter or topic broker that owns it. `Held` is the raw representation, and `SmallSet` wraps it in
 * a set interface.
 */

/**
 * The representation of a small set with two or more elements. The subclass distinguishes it from a single
 * element.
 */
export class Several<Value> extends Set<Value> {}

/**
 * A compact set: `undefined` if empty, the element itself if there is one, and otherwise a `Several`.
 * Elements cannot be `undefined`.
 */
export type Held<Value> = Value | Several<Value> | undefined;

export function withValue<Value>(held: Held<Value>, value: Value): Value | Several<Value> {
  if (held === undefined || held === value) return value;
  const several = held instanceof Several ? held : new Several<Value>([held]);
  return several.add(value);
}

export function withoutValue<Value>(held: Held<Value>, value: Value): Held<Value> {
  if (!(held instanceof Several)) return held === value ? undefined : held;
  held.delete(value);
  if (held.size > 1) return held;
  const [last] = held;
  return last;
}

/** Returns the elements of a compact set in insertion order. */
export function valuesOf<Value>(held: Held<Value>): Iterable<Value> {
  if (held instanceof Several) return held;
  return held === undefined ? [] : [held];
}

/**
 * A set that stores a single element without allocating a `Set`. It may be modified during iteration, and
 * deleted elements are not visited.
 */
export class SmallSet<Value extends NonNullable<unknown>> implements Iterable<Value> {
  /**
   * The elements. Once this is a `Several`, it stays one until it is empty, so that active iterators remain
   * valid.
   */
  #held: Held<Value>;

  get size(): number {
    if (this.#held instanceof Several) return this.#held.size;
    return this.#held === undefined ? 0 : 1;
  }

  add(value: Value): void {
    this.#held = withValue(this.#held, value);
  }

  delete(value: Value): void {
    const held = this.#held;
    if (held instanceof Several) {
      held.delete(value);
      if (held.size === 0) this.#held = undefined;
    } else if (held === value) this.#held = undefined;
  }

  [Symbol.iterator](): Iterator<Value> {
    return valuesOf(this.#held)[Symbol.iterator]();
  }
}
