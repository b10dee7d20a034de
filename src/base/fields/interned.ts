import type { FieldCondition, FieldPath } from "./syntax.ts";

/**
 * Interns field paths or conditions: equal values map to the same object, so that they can be used as `Map`
 * keys.
 */
export class Interned<Item extends FieldPath | FieldCondition> {
  readonly #byJson = new Map<string, Item>();

  of(item: Item): Item {
    const json = JSON.stringify(item);
    if (!this.#byJson.has(json)) this.#byJson.set(json, item);
    return this.#byJson.get(json) ?? item;
  }
}
