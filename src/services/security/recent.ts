/**
 * An approximate LRU cache. It evicts the older half of its entries at once, which is cheaper than exact
 * ordering.
 */
import { loginLimits } from "../../base/limits/limits.js";

export class Recent<Value> {
  #newer = new Map<string, Value>();
  #older = new Map<string, Value>();
  #newerWeight = 0;
  readonly #weightMax: number;
  readonly #weigh: (value: Value) => number;

  /** `weightMax` limits the total weight of the cached entries. By default, each entry has a weight of 1. */
  constructor(weightMax = loginLimits.rememberedMax, weigh: (value: Value) => number = () => 1) {
    this.#weightMax = weightMax;
    this.#weigh = weigh;
  }

  get(key: string): Value | undefined {
    const newer = this.#newer.get(key);
    if (newer !== undefined) return newer;
    const older = this.#older.get(key);
    if (older !== undefined) this.set(key, older);
    return older;
  }

  set(key: string, value: Value): void {
    this.delete(key);
    this.#newer.set(key, value);
    this.#newerWeight += this.#weigh(value);
    if (2 * this.#newerWeight < this.#weightMax) return;
    this.#newerWeight = 0;
    this.#older = this.#newer;
    this.#newer = new Map();
  }

  delete(key: string): void {
    const newer = this.#newer.get(key);
    if (newer !== undefined) this.#newerWeight -= this.#weigh(newer);
    this.#newer.delete(key);
    this.#older.delete(key);
  }
}
