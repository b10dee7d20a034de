/** The simulator's seeded randomness. Each component has its own stream, so that changing one does not affect the others' draws. */
import { seededRandom } from "../../support/seeded-random.ts";

export class Chance {
  readonly unit: () => number;
  readonly #seed: number;

  constructor(seed: number) {
    this.#seed = seed;
    this.unit = seededRandom(seed).unit;
  }

  /** Returns an independent random stream, derived from the seed and `name`. */
  stream(name: string): Chance {
    let mixed = this.#seed ^ 0x9e3779b9;
    for (let i = 0; i < name.length; i += 1) mixed = Math.imul(mixed ^ name.charCodeAt(i), 0x01000193);
    return new Chance(mixed ^ (mixed >>> 15));
  }

  of(probability: number): boolean {
    return this.unit() < probability;
  }

  /** Returns a random number from `low` (included) to `high` (excluded). */
  between(low: number, high: number): number {
    return low + this.unit() * (high - low);
  }

  /** Returns a random integer from `low` to `high`, both included. */
  whole(low: number, high: number): number {
    return low + Math.floor(this.unit() * (high - low + 1));
  }

  /** Returns an exponentially distributed random number with this mean. */
  around(mean: number): number {
    return -Math.log(1 - this.unit()) * mean;
  }

  pick<Item>(items: readonly Item[]): Item {
    const item = items[Math.floor(this.unit() * items.length)];
    if (item === undefined) throw new Error("nothing to pick from");
    return item;
  }
}
