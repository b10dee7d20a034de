/**
 * Names the injected faults ("strokes") of a run. Each has its own random stream, so that skipping one leaves the
 * others unchanged. Shrinking a failing run relies on that.
 */
import type { Chance } from "../world/chance.js";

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
