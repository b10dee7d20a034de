/** Finds which of many conditions such as `id = 7` a value meets, without testing each of them. */
import { type FieldValue, meets } from "./field-value.js";
import { Interned } from "./interned.js";
import type { FieldCondition, FieldPath } from "./syntax.js";

type Entry<Item> = readonly [FieldCondition, Item];
type ByValue<Item> = Map<string | number | null, Entry<Item>[]>;

export class EqualityIndex<Item> {
  readonly #byField = new Map<FieldPath, ByValue<Item>>();

  /** The operator of each condition must be `=`. */
  constructor(entries: Iterable<Entry<Item>>) {
    const paths = new Interned<FieldPath>();
    for (const entry of entries) {
      const [{ path, number, text }] = entry;
      const field = paths.of(path);
      const byValue: ByValue<Item> = this.#byField.get(field) ?? new Map();
      const equal = byValue.get(number ?? text) ?? [];
      equal.push(entry);
      this.#byField.set(field, byValue.set(number ?? text, equal));
    }
  }

  /** The distinct paths of the conditions. */
  fields(): Iterable<FieldPath> {
    return this.#byField.keys();
  }

  /**
   * Appends to `into` the items whose condition on `field` is met by `value`. `field` must come from
   * `fields()`.
   */
  collect(field: FieldPath, value: FieldValue, into: Item[]): void {
    const byValue = this.#byField.get(field);
    for (const key of [value.text, value.number])
      for (const [condition, item] of byValue?.get(key) ?? []) if (meets(value, condition)) into.push(item);
  }
}
