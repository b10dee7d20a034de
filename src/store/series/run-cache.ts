/**
 * Caches the aggregates that time series queries have computed for each page of messages. When a chart of the
 * last 24 hours refreshes, only the messages at the start and end of that period have to be read.
 */
import { firstIndex } from "../../../common/search.js";
import type { PageReadings, Tally } from "./readings.js";
import type { Sums } from "./sums.js";

/**
 * The cached time series aggregates (count, minimum, sum and so on) of a range of messages, for time buckets
 * of one width.
 */
export interface CachedAggregates {
  /**
   * Identifies the query options that these aggregates were computed for: the requested bucket width, and how
   * long a value stays valid (`holdMs`).
   */
  readonly key: string;
  readonly stepMs: number;
  readonly sums: readonly Sums[];
  readonly tally: Tally;
}

/**
 * A cache entry for time series queries. It holds the aggregates (count, minimum, sum and so on) of a topic's
 * messages with stream positions above `after` and up to `through`.
 */
export interface CachedRun extends Pick<PageReadings, "latest" | "fromMs" | "toMs" | "expiresAtMs"> {
  readonly after: number;
  readonly first: number;
  readonly through: number;
  /**
   * The Raft log timestamps of this cache entry's first and last message, each with the date that it stood
   * for when the entry was made. They are used to detect a stale entry. A later clock correction can change
   * the dates of messages, and so move them into other time buckets.
   */
  readonly times: readonly (readonly [logMs: number, dateMs: number])[];
  /**
   * The aggregates of these messages for each width of time bucket that is cached, most recently computed
   * first.
   */
  readonly parts: readonly CachedAggregates[];
}

/**
 * The maximum number of step sizes cached per range of messages, which is enough for an overview and two zoom
 * levels.
 */
export const PARTS_MAX = 3;
/**
 * The estimated heap bytes that the cache uses per time series (`LINE_BYTES`), per range of messages
 * (`RUN_BYTES`) and per time bucket (`SUMS_BYTES`). Each includes the objects that it refers to.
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
   * The cache entries of each time series, keyed by its topic and query options, least recently used first.
   * Each entry aggregates a range of positions. The ranges of one series are sorted and do not overlap.
   */
  readonly #lines = new Map<string, CachedRun[]>();

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /**
   * Returns the first cache entry of the time series `key` whose range of messages ends above the position
   * `after`.
   */
  above(key: string, after: number): CachedRun | undefined {
    const runs = this.#lines.get(key) ?? [];
    return runs[firstIndex(runs, ({ through }) => through > after)];
  }

  touch(key: string): void {
    const runs = this.#lines.get(key);
    if (runs !== undefined && this.#lines.delete(key)) this.#lines.set(key, runs);
  }

  /**
   * Evicts the cache entries of the time series `key` that cover any position above `after` and up to
   * `through`.
   */
  forget(key: string, after: number, through: number): void {
    const runs = this.#lines.get(key) ?? [];
    const from = firstIndex(runs, (run) => run.through > after);
    const to = firstIndex(runs, (run) => run.first > through);
    for (const run of runs.splice(from, to - from)) this.bytes -= bytesOf(run);
    if (runs.length === 0 && this.#lines.delete(key)) this.bytes -= bytesOfLine(key);
  }

  /**
   * Caches the aggregates of a range of messages for the time series `key`, replacing any overlapping
   * entries. Other series are evicted to make room. If this series alone fills the cache, the new entry is
   * not stored.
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
