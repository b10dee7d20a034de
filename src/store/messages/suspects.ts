/** The segments of an open store that wait to be examined, and the positions that no reader may pass. */
import { asError, isDamage } from "../../../common/errors.js";
import { corrupt } from "./segment-format.js";

/** Segments count from 1, so this number stands for the trims file. */
export const TRIMS = 0;

/** Positions whose topics no index lists. The table lacks their messages, so a reader of any topic could miss some. */
export interface Unlisted {
  readonly number: number;
  readonly path: string;
  readonly after: number;
  readonly through: number;
}

export class Suspects {
  readonly numbers = new Set<number>();
  /** The segments that are known to be damaged. More failed reads of them are no news. */
  confirmed: Pick<ReadonlySet<number>, "has"> = new Set();
  unlisted: Unlisted[] = [];
  /** The segments for which the table's counts are wrong until they are repaired. */
  readonly miscounted = new Set<number>();
  readonly #onSuspect: (() => void) | null;
  readonly #noted = new WeakSet<object>();

  /** `null` for a store without repairs, in which damage is an error like any other. */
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

  /** Takes the error of a read. True if it points to damage that a repair will see to. */
  note(number: number, error: unknown): boolean {
    if (!this.isRepairable || !isDamage(error)) return false;
    this.#noted.add(asError(error));
    this.add(number);
    return true;
  }

  /** Whether `note` was true for this error or for its cause. */
  explains(error: unknown): boolean {
    return error instanceof Error && (this.#noted.has(error) || this.explains(error.cause));
  }

  /** `null` if the read meets damage that a repair will see to. `number` names the segment of a read within `SegmentCatalog.use`. */
  unlessDamaged<T>(read: Promise<T>, number?: number): Promise<T | null> {
    return read.catch((error: unknown) => {
      if (number === undefined ? this.explains(error) : this.note(number, error)) return null;
      throw error;
    });
  }

  unlistedIn(after: number, through: number, ranges = this.unlisted): Unlisted | undefined {
    if (ranges.length === 0) return undefined;
    return ranges.find((range) => Math.min(range.through, through) > Math.max(range.after, after));
  }

  /** `assertListed` for all positions of a segment. */
  assertWhole(number: number): void {
    const ranges = this.unlisted.filter((range) => range.number === number);
    this.assertListed(0, Number.POSITIVE_INFINITY, ranges);
  }

  /** Throws `FatalError` `store_corrupt`. */
  assertListed(after: number, through: number, ranges = this.unlisted): void {
    const range = this.unlistedIn(after, through, ranges);
    if (range === undefined) return;
    const error = corrupt(range.path, `positions ${range.after + 1} to ${range.through} are damaged`);
    this.#noted.add(error);
    throw error;
  }
}
