/**
 * An index of equality conditions on JSON fields, such as `id = 7`. Given a field's value, it finds the
 * matching conditions by hash lookup instead of testing each one.
 */
import { type FieldValue, meets } from "./field-value.ts";
import { Interned } from "./interned.ts";
import type { FieldCondition, FieldPath } from "./syntax.ts";

type Entry<Item> = readonly [FieldCondition, Item];
type ByValue<Item> = Map<string | number | null, Entry<Item>[]>;

export class EqualityIndex<Item> {
  readonly #byField = new Map<FieldPath, ByValue<Item>>();

  /**
   * Builds the index from pairs of a condition, such as `id = 7`, and the item to return when it matches.
   * Every condition must use the `=` operator.
   */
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

  /**
   * Returns the JSON fields that the indexed conditions test, each once. For `id = 7` and `id = 8`, that is
   * just `id`.
   */
  fields(): Iterable<FieldPath> {
    return this.#byField.keys();
  }

  /**
   * Appends to `into` every item that was indexed under the condition `field = value`, such as `id = 7`.
   * `field` is compared by identity, so it must be one of the objects that `fields()` returns.
   */
  collect(field: FieldPath, value: FieldValue, into: Item[]): void {
    const byValue = this.#byField.get(field);
    for (const key of [value.text, value.number])
      for (const [condition, item] of byValue?.get(key) ?? []) if (meets(value, condition)) into.push(item);
  }
}
