import type { Condition, FieldPath } from "./syntax.js";

/** Gives one object for all equal paths or conditions, so that they can be the keys of a map. */
export class Interned<Item extends FieldPath | Condition> {
  readonly #byJson = new Map<string, Item>();

  of(item: Item): Item {
    const json = JSON.stringify(item);
    if (!this.#byJson.has(json)) this.#byJson.set(json, item);
    return this.#byJson.get(json) ?? item;
  }
}
