/** Keeps the sums of pages that a series has read, so that a chart which refreshes reads only the ends of its range. */
import { firstIndex } from "../../../common/search.js";
import type { Found, Tally } from "./readings.js";
import type { Sums } from "./sums.js";

/** The sums of a whole run, at one step. */
export interface Part {
  /** The step as it was asked for, and the hold. */
  readonly key: string;
  readonly stepMs: number;
  readonly sums: readonly Sums[];
  readonly tally: Tally;
}

/** All messages of a topic above `after` and up to `through`. */
export interface Run extends Pick<Found, "latest" | "fromMs" | "toMs" | "expiresAtMs"> {
  readonly after: number;
  readonly first: number;
  readonly through: number;
  /** The log's time of the first and of the last message, each with the date that it had then. */
  readonly times: readonly (readonly [logMs: number, dateMs: number])[];
  /** The newest first. */
  readonly parts: readonly Part[];
}

/** An overview and two zooms. */
export const PARTS_MAX = 3;
/** The heap of each, with what it holds. */
const LINE_BYTES = 300;
const RUN_BYTES = 700;
const SUMS_BYTES = 450;

const bytesOf = ({ parts }: Run): number =>
  parts.reduce((bytes, { sums }) => bytes + SUMS_BYTES * (1 + sums.length), RUN_BYTES);
const bytesOfLine = (key: string): number => LINE_BYTES + 2 * key.length;

export class RunCache {
  bytes = 0;
  readonly #bytesMax: number;
  /** By topic and selection, the last used at the end. A line's runs are in order, and do not overlap. */
  readonly #lines = new Map<string, Run[]>();

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** The first run with a position above `after`. */
  above(key: string, after: number): Run | undefined {
    const runs = this.#lines.get(key) ?? [];
    return runs[firstIndex(runs, ({ through }) => through > after)];
  }

  touch(key: string): void {
    const runs = this.#lines.get(key);
    if (runs !== undefined && this.#lines.delete(key)) this.#lines.set(key, runs);
  }

  /** Forgets the runs with a message above `after` and up to `through`. */
  forget(key: string, after: number, through: number): void {
    const runs = this.#lines.get(key) ?? [];
    const from = firstIndex(runs, (run) => run.through > after);
    const to = firstIndex(runs, (run) => run.first > through);
    for (const run of runs.splice(from, to - from)) this.bytes -= bytesOf(run);
    if (runs.length === 0 && this.#lines.delete(key)) this.bytes -= bytesOfLine(key);
  }

  /** Replaces the runs that it overlaps. A line that fills the cache by itself keeps its earlier runs. */
  keep(key: string, run: Run): void {
    this.forget(key, run.first - 1, run.through);
    const bytes = bytesOf(run) + (this.#lines.has(key) ? 0 : bytesOfLine(key));
    for (const other of this.#lines.keys()) {
      if (this.bytes + bytes <= this.#bytesMax) break;
      if (other !== key) this.forget(other, 0, Number.POSITIVE_INFINITY);
    }
    if (this.bytes + bytes > this.#bytesMax) return;
    const runs = this.#lines.get(key) ?? [];
    const at = firstIndex(runs, ({ through }) => through > run.through);
    runs.splice(at, 0, run);
    this.#lines.set(key, runs);
    this.bytes += bytes;
  }
}
