/** A set of grants or of deny rules, indexed by the user or group to which they apply. */
import type { AccessGrant } from "./model.ts";

export class RuleTable {
  /** The rules, keyed by user or group, and then by permission and filter. */
  readonly #bySubject = new Map<string, Map<string, AccessGrant>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The users and groups that have a rule, as the keys of a map. */
  get subjects(): ReadonlyMap<string, unknown> {
    return this.#bySubject;
  }

  *all(): Iterable<AccessGrant> {
    for (const rules of this.#bySubject.values()) yield* rules.values();
  }

  to(subject: string): readonly AccessGrant[] {
    return [...(this.#bySubject.get(subject)?.values() ?? [])];
  }

  /** Adds or removes a rule, and returns whether that changed the set. */
  set({ to, right, filter }: AccessGrant, isPresent: boolean): boolean {
    const rules = this.#bySubject.get(to) ?? new Map<string, AccessGrant>();
    const before = rules.size;
    if (isPresent) rules.set(`${right} ${filter}`, { to, right, filter });
    else rules.delete(`${right} ${filter}`);
    this.#size += rules.size - before;
    if (rules.size > 0) this.#bySubject.set(to, rules);
    else this.#bySubject.delete(to);
    return rules.size !== before;
  }
}
