/** Tells the edges that the access rules have changed, whether an entry or a snapshot did it. */
import type { AccessRules } from "../access/rules.js";
import type { AccessListener } from "../broker.js";

export class AccessEvents {
  readonly #listeners: AccessListener[] = [];
  #revision = 0;

  listen(listener: AccessListener): void {
    this.#listeners.push(listener);
  }

  /** Must be called after every change of state, before any of its messages is delivered. */
  notice(rules: AccessRules): void {
    const before = this.#revision;
    if (rules.revision === before) return;
    this.#revision = rules.revision;
    for (const listener of this.#listeners) listener((login) => rules.touchedSince(before, login));
  }
}
