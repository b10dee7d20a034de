/**
 * Caches the aggregates of the pages that time series queries have read, so that a chart that refreshes reads
 * only the ends of its range.
 */
import { firstIndex } from "../../../common/search.js";
import type { PageReadings, Tally } from "./readings.js";
import type { Sums } from "./sums.js";

/** The aggregates of a cached range of messages, for one step size. */
export interface CachedAggregates {
  /** The cache key, made of the requested step and `holdMs`. */
  readonly key: string;
  readonly stepMs: number;
  readonly sums: readonly Sums[];
  readonly tally: Tally;
}

/** A cache entry that summarises all messages of a topic above `after` and up to `through`. */
export interface CachedRun extends Pick<PageReadings, "latest" | "fromMs" | "toMs" | "expiresAtMs"> {
  readonly after: number;
  readonly first: number;
  readonly through: number;
  /**
   * The log times of the first and last message, each with the date that it mapped to when cached. The entry
   * is stale if that mapping changes.
   */
  readonly times: readonly (readonly [logMs: number, dateMs: number])[];
  /** The cached aggregates for different step sizes, most recently computed first. */
  readonly parts: readonly CachedAggregates[];
}

/**
 * The maximum number of step sizes cached per range of messages, which is enough for an overview and two zoom
 * levels.
 */
export const PARTS_MAX = 3;
/**
 * The estimated heap sizes of a cached line, a `CachedRun` and a `Sums`, including the objects that each
 * refers to.
 */
const LINE_BYTES = 300;
const RUN_BYTES = 700;
const SUMS_BYTES = 450;

const bytesOf = ({ parts }: CachedRun): number =>
  parts.reduce((bytes, { sums }) => bytes + SUMS_BYTES * (1 + sums.length), RUN_BYTES);
const bytesOfLine = (key: string): number => LINE_BYTES + 2 * key.length;

export class RunCache {
  bytes = 0;
  readonly #bytesMax: number;
  /**
   * The cached runs by topic and selection, least recently used first. The runs under one key are in position
   * order and do not overlap.
   */
  readonly #lines = new Map<string, CachedRun[]>();

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Returns the first cached run under `key` that ends above the position `after`. */
  above(key: string, after: number): CachedRun | undefined {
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

  /**
   * Caches a run, replacing the runs that it overlaps. Only other keys are evicted for it: if this key alone
   * fills the cache, the new run is not stored.
   */
  keep(key: string, run: CachedRun): void {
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
