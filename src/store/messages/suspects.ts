/**
 * Tracks the segments that are suspected of damage and wait to be examined, and the damaged ranges of
 * positions that readers must not skip.
 */
import { asError, isDamage } from "../../../common/errors.js";
import { storeCorrupt } from "./segment-format.js";

/**
 * The number that stands for the trims file in sets of segment numbers. Real segments are numbered from 1.
 */
export const TRIMS = 0;

/**
 * A damaged range of positions whose topics are unknown, because no index lists them. The topic table lacks
 * these messages, so a reader of any topic could miss some.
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
   * The numbers of the damaged segments whose messages are counted wrongly in the topic table until they are
   * repaired.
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

  /** Returns whether this error or its cause was recorded by `note` as damage that a repair will handle. */
  explains(error: unknown): boolean {
    return error instanceof Error && (this.#noted.has(error) || this.explains(error.cause));
  }

  /**
   * Returns the result of `read`, or `null` if it fails on a damaged segment that will be repaired.
   *
   * `SegmentCatalog.use` reports damage for repair only after its callback has failed. Inside such a
   * callback, pass the segment's `number`, so that this method reports it.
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
   * Throws `FatalError` `store_corrupt` if segment `number` is damaged and has no index that tells which
   * topics lost messages.
   */
  assertWhole(number: number): void {
    const ranges = this.unlisted.filter((range) => range.number === number);
    this.assertListed(0, Number.POSITIVE_INFINITY, ranges);
  }

  /**
   * Throws `FatalError` `store_corrupt` if the range of positions has damaged messages whose topics are
   * unknown.
   */
  assertListed(after: number, through: number, ranges = this.unlisted): void {
    const range = this.unlistedIn(after, through, ranges);
    if (range === undefined) return;
    const error = storeCorrupt(range.path, `positions ${range.after + 1} to ${range.through} are damaged`);
    this.#noted.add(error);
    throw error;
  }
}
