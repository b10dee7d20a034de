/**
 * Measures which code the current fuzz input reaches. There is a one-byte counter for each branch. Each comparison has
 * several counters, which show how closely its two values matched. Each instrumented module takes a slice of one shared
 * array when it is loaded.
 */
import { GLOBAL } from "./instrument.ts";

const FEATURES_MAX = 1 << 18;
/** The number of counters for each comparison. The counter that is hit shows how many bytes or characters matched. */
const DEGREES = 16;
/** How many values from recent failed comparisons are kept. The mutator inserts them into inputs. */
const COMPARED_KEPT = 128;
const COMPARED_TEXT_MAX = 64;

/** Sorts a hit count into a bucket (1, 2, 3, 4+, 8+, 16+, 32+, 128+), so that more loop iterations count as new coverage. */
const CLASSES = Uint8Array.from({ length: 256 }, (_, hits) => {
  if (hits <= 3) return [0, 1, 2, 4][hits] ?? 0;
  const bounds = [8, 16, 32, 128, 256];
  return 8 << bounds.findIndex((bound) => hits < bound);
});

/** The number of equal bytes in two 32-bit numbers. */
function agreeingBytes(a: number, b: number): number {
  const difference = a ^ b;
  let agreeing = 0;
  for (let shift = 0; shift < 32; shift += 8) if (((difference >>> shift) & 255) === 0) agreeing += 1;
  return agreeing;
}

function commonPrefix(a: string, b: string): number {
  const end = Math.min(a.length, b.length, DEGREES - 1);
  for (let i = 0; i < end; i += 1) if (a.charCodeAt(i) !== b.charCodeAt(i)) return i;
  return end;
}

/** The metadata that an instrumented module registers. */
export interface ModuleFacts {
  readonly path: string;
  readonly branches: number;
  readonly comparisons: number;
  readonly literals: readonly (string | number)[];
}

export class Coverage {
  readonly #hits = new Uint8Array(FEATURES_MAX);
  readonly #seen = new Uint8Array(FEATURES_MAX);
  readonly #words = new Uint32Array(this.#hits.buffer);
  readonly #isBranch = new Uint8Array(FEATURES_MAX);
  readonly #modules: { readonly path: string; readonly from: number; readonly to: number }[] = [];
  readonly #literals = new Set<string | number>();
  readonly #compared: (string | number)[] = [];
  #used = 0;
  #comparedAt = 0;
  #largest = 0;

  /** Makes instrumented modules report to this instance. */
  install(): void {
    Reflect.set(globalThis, GLOBAL, this);
  }

  /** Called by every instrumented module as it is loaded. */
  module({
    path,
    branches,
    comparisons,
    literals,
  }: ModuleFacts): [
    Uint8Array,
    (site: number, a: unknown, b: unknown) => boolean,
    (size: unknown) => unknown,
  ] {
    const from = this.#used;
    const degreesFrom = from + branches;
    this.#used = degreesFrom + comparisons * DEGREES;
    if (this.#used > FEATURES_MAX) throw new Error("too many branches to count");
    this.#isBranch.fill(1, from, degreesFrom);
    this.#modules.push({ path, from, to: degreesFrom });
    for (const literal of literals) this.#literals.add(literal);
    const degrees = this.#hits.subarray(degreesFrom, this.#used);
    const equals = (site: number, a: unknown, b: unknown): boolean => {
      if (a === b) return true;
      if (typeof a === "number" && typeof b === "number") {
        if (a > 255 || b > 255) this.#differed(a, b);
        degrees[site * DEGREES + agreeingBytes(a, b)] = 1;
      } else if (typeof a === "string" && typeof b === "string") {
        this.#differed(a, b);
        degrees[site * DEGREES + commonPrefix(a, b)] = 1;
      }
      return false;
    };
    const sized = (size: unknown): unknown => {
      if (typeof size === "number") this.allocated(size);
      return size;
    };
    return [this.#hits.subarray(from, degreesFrom), equals, sized];
  }

  /** Records a single allocation of this size. */
  allocated(bytes: number): void {
    if (bytes > this.#largest) this.#largest = bytes;
  }

  /** The largest single allocation since `begin`, in bytes. */
  get largestAllocation(): number {
    return this.#largest;
  }

  /** The number of branches that any input has reached, and the total. */
  get branches(): { readonly reached: number; readonly all: number } {
    let reached = 0;
    let all = 0;
    for (let i = 0; i < this.#used; i += 1) {
      if (this.#isBranch[i] === 0) continue;
      all += 1;
      if (this.#seen[i] !== 0) reached += 1;
    }
    return { reached, all };
  }

  /** The number of branches that any input has reached, and the total, per module. */
  get modules(): readonly { readonly path: string; readonly reached: number; readonly all: number }[] {
    return this.#modules.map(({ path, from, to }) => {
      const reached = this.#seen.subarray(from, to).reduce((sum, bits) => sum + (bits === 0 ? 0 : 1), 0);
      return { path, reached, all: to - from };
    });
  }

  /** The string and number literals of the instrumented modules. */
  get literals(): readonly (string | number)[] {
    return [...this.#literals];
  }

  get compared(): readonly (string | number)[] {
    return this.#compared;
  }

  /** Resets the counters for the next input. */
  begin(): void {
    this.#words.fill(0, 0, (this.#used >> 2) + 1);
    this.#largest = 0;
  }

  /** Merges the input's coverage into the total, and returns whether any of it is new. */
  isNew(): boolean {
    let isNew = false;
    const words = (this.#used >> 2) + 1;
    for (let word = 0; word < words; word += 1) {
      if (this.#words[word] === 0) continue;
      for (let i = word << 2; i < (word << 2) + 4; i += 1) {
        const bits = CLASSES[this.#hits[i] ?? 0] ?? 0;
        const seen = this.#seen[i] ?? 0;
        if ((bits & ~seen) === 0) continue;
        this.#seen[i] = seen | bits;
        isNew = true;
      }
    }
    return isNew;
  }

  /** Returns the current input's coverage as a list of numbers, one for each counter that was hit and its hit count bucket. */
  features(): number[] {
    const found: number[] = [];
    for (let i = 0; i < this.#used; i += 1) {
      const bits = CLASSES[this.#hits[i] ?? 0] ?? 0;
      if (bits !== 0) found.push(i * 8 + (31 - Math.clz32(bits)));
    }
    return found;
  }

  #differed(a: string | number, b: string | number): void {
    for (const value of [a, b]) {
      if (typeof value === "string" && (value.length === 0 || value.length > COMPARED_TEXT_MAX)) continue;
      this.#compared[this.#comparedAt % COMPARED_KEPT] = value;
      this.#comparedAt += 1;
    }
  }
}
