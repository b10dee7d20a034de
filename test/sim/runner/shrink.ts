/**
 * Reduces a failing run to a smaller one that is easier to debug. It removes injected faults, first in large groups and
 * then one by one. It also removes clients and shortens the run. A change is kept only if the run still fails the same
 * way.
 */
import type { Profile } from "../profile.ts";
import { type RunOptions, type RunResult, run } from "../simulation.ts";

/** The largest number of runs that shrinking may use. */
const RUNS_MAX = 400;

export interface Shrunk {
  /** The smallest options that still violate the invariant. */
  readonly options: RunOptions;
  readonly result: RunResult;
  readonly runs: number;
}

/** Returns the violation message without the names and numbers that differ between runs. */
export function ruleOf(violation: string): string {
  return violation.replace(/[a-z]\d+(\.\d+)*|\d+/g, "N");
}

class Shrinking {
  #options: RunOptions;
  #result: RunResult;
  readonly #rule: string;
  runs = 0;

  constructor(options: RunOptions, result: RunResult) {
    this.#options = options;
    this.#result = result;
    this.#rule = ruleOf(result.violation ?? "");
  }

  get shrunk(): Shrunk {
    return { options: this.#options, result: this.#result, runs: this.runs };
  }

  /** Runs with these options, and adopts them if they violate the same invariant. Returns whether they do. */
  async #try(options: RunOptions): Promise<boolean> {
    if (this.runs >= RUNS_MAX) return false;
    this.runs += 1;
    const result = await run(options);
    if (result.violation === null || ruleOf(result.violation) !== this.#rule) return false;
    this.#options = options;
    this.#result = result;
    return true;
  }

  async strokes(): Promise<void> {
    for (let size = Math.ceil(this.#result.strokes.length / 2); size >= 1; size = Math.floor(size / 2)) {
      for (let from = 0; from < this.#result.strokes.length;) {
        const { skipped = [] } = this.#options;
        const without = this.#result.strokes.slice(from, from + size);
        if (!(await this.#try({ ...this.#options, skipped: [...skipped, ...without] }))) from += size;
      }
    }
  }

  /** Tries fewer clients and a shorter fault phase. */
  async people(): Promise<void> {
    const attempts: readonly Partial<Profile>[] = [
      { hasEdges: false },
      { hasUsers: false },
      { alarmWaitMs: 0 },
      { clients: 0 },
      { roamers: 0 },
      { members: 0 },
      { movers: 0 },
      { writers: 0 },
      { subscribers: 0 },
      { publishers: 1 },
      { clients: 1 },
      { subscribers: 1 },
      { hostileMs: Math.ceil(this.#result.simulatedMs) },
    ];
    for (const attempt of attempts) {
      await this.#try({ ...this.#options, profile: { ...this.#options.profile, ...attempt } });
    }
  }
}

/** Shrinks a failing run. `result` must be the result of `options`, and have a violation. */
export async function shrink(options: RunOptions, result: RunResult): Promise<Shrunk> {
  const shrinking = new Shrinking(options, result);
  await shrinking.people();
  await shrinking.strokes();
  await shrinking.people();
  return shrinking.shrunk;
}
