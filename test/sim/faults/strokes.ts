/**
 * Gives each injected fault (called a "stroke") a name and its own stream of random numbers. A fault can then be
 * skipped without changing the others, which is how runner/shrink.ts reduces a failing run to the faults that matter.
 */
import type { Chance } from "../world/chance.ts";

export class Strokes {
  readonly #chance: Chance;
  readonly #leftOut: ReadonlySet<string>;
  readonly #numbers = new Map<string, number>();
  /** The names of the faults that were injected. */
  readonly made: string[] = [];

  constructor(chance: Chance, leftOut: ReadonlySet<string>) {
    this.#chance = chance;
    this.#leftOut = leftOut;
  }

  /** Returns the random stream for the next fault of a kind, or `null` if that fault is skipped. */
  next(kind: string): Chance | null {
    const number = (this.#numbers.get(kind) ?? 0) + 1;
    this.#numbers.set(kind, number);
    const name = `${kind}${number}`;
    if (this.#leftOut.has(name)) return null;
    this.made.push(name);
    return this.#chance.stream(name);
  }
}
