/**
 * Tracks the segments that are suspected of damage and wait to be examined, and the damaged ranges of
 * positions that readers must not skip.
 */
import { asError, isDamage } from "../../../../common/errors.ts";
import { storeCorrupt } from "../format/segment-format.ts";

/**
 * A pseudo segment number for the `.trims` file, which records what retention has removed. It lets damage to
 * that file be tracked like damage to a segment. Real segments are numbered from 1.
 */
export const TRIMS = 0;

/**
 * A range of stream positions whose messages are damaged, and for which the segment's index is lost too. The
 * messages could have belonged to any topic, so the damage affects every read of the range.
 */
export interface UnindexedRange {
  readonly number: number;
  readonly path: string;
  readonly after: number;
  readonly through: number;
}

export class SuspectSegments {
  readonly numbers = new Set<number>();
  /**
   * The numbers of the segments that are already known to be damaged. Further read errors in them are not
   * reported again.
   */
  confirmed: Pick<ReadonlySet<number>, "has"> = new Set();
  unlisted: UnindexedRange[] = [];
  /**
   * The numbers of the segments whose damage has made the per-topic message counts unreliable. The messages
   * are counted again after the repair.
   */
  readonly miscounted = new Set<number>();
  readonly #onSuspect: (() => void) | null;
  readonly #noted = new WeakSet<object>();

  /**
   * `onSuspect` is called for each newly suspected segment. Pass `null` for a store without repairs, which
   * treats damage like any other error.
   */
  constructor(onSuspect: (() => void) | null) {
    this.#onSuspect = onSuspect;
  }

  get isRepairable(): boolean {
    return this.#onSuspect !== null;
  }

  add(number: number): void {
    if (this.confirmed.has(number) || this.numbers.has(number)) return;
    this.numbers.add(number);
    this.#onSuspect?.();
  }

  /**
   * Marks a segment as suspect if a read error indicates damage and repairs are enabled. Returns whether a
   * repair will handle the error.
   */
  note(number: number, error: unknown): boolean {
    if (!this.isRepairable || !isDamage(error)) return false;
    this.#noted.add(asError(error));
    this.add(number);
    return true;
  }

  /**
   * Returns whether a read error is due to file damage that has already been reported for repair. The error's
   * chain of causes is checked too.
   */
  explains(error: unknown): boolean {
    return error instanceof Error && (this.#noted.has(error) || this.explains(error.cause));
  }

  /**
   * Returns the result of `read`, or `null` if it fails on a damaged segment file that is queued for repair.
   * Other errors are rethrown.
   *
   * Pass the segment's `number` to have this method queue the file. Omit it if `read` is the result of
   * `SegmentCatalog.use`, which queues a damaged file itself before it rejects.
   */
  unlessDamaged<T>(read: Promise<T>, number?: number): Promise<T | null> {
    return read.catch((error: unknown) => {
      if (number === undefined ? this.explains(error) : this.note(number, error)) return null;
      throw error;
    });
  }

  unlistedIn(after: number, through: number, ranges = this.unlisted): UnindexedRange | undefined {
    if (ranges.length === 0) return undefined;
    return ranges.find((range) => Math.min(range.through, through) > Math.max(range.after, after));
  }

  /**
   * Keeps a damaged segment out of snapshots. Throws `FatalError` `store_corrupt` if segment `number` has
   * lost both messages and its index, so that it is unknown which topics are affected.
   */
  assertWhole(number: number): void {
    const ranges = this.unlisted.filter((range) => range.number === number);
    this.assertListed(0, Number.POSITIVE_INFINITY, ranges);
  }

  /**
   * Throws `FatalError` `store_corrupt` if a read of the positions above `after` and up to `through` could
   * silently miss messages. That is so if it overlaps one of `ranges`, the damaged parts of files for which
   * no index tells the topics.
   */
  assertListed(after: number, through: number, ranges = this.unlisted): void {
    const range = this.unlistedIn(after, through, ranges);
    if (range === undefined) return;
    const error = storeCorrupt(range.path, `positions ${range.after + 1} to ${range.through} are damaged`);
    this.#noted.add(error);
    throw error;
  }
}
