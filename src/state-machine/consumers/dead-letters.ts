/**
 * Tracks which dead letters in a consumer's `$dead/NAME` topic have been redriven or discarded. The topic is
 * append-only, so these are recorded as ranges of positions.
 */
import { lowerBound } from "../../../common/search.js";
import type { PositionRange } from "./consumer-view.js";

/**
 * A dead letter that was written because the job's last lease expired. The worker may still report the job as
 * done, which withdraws the dead letter.
 */
export interface LateLetter extends PositionRange {
  readonly lease: number;
}

const LATE_LETTERS_MAX = 1_000;

export class DeadLetters {
  /** The stream position up to which every dead letter has been redriven or discarded. */
  cursor = 0;
  /**
   * An operator has asked to redeliver the dead letters up to this stream position. Those after `cursor` have
   * not been turned into jobs yet.
   */
  redrivenThrough = 0;
  /**
   * The dead letters after `cursor` that were redelivered or discarded individually, as ranges of stream
   * positions. The ranges are sorted, and adjacent ones are merged.
   */
  readonly settled: PositionRange[] = [];
  /** The dead letters that a late acknowledgement can still withdraw, keyed by job number, oldest first. */
  readonly late = new Map<number, LateLetter>();
  /**
   * Whether the consumer's dead-letter topic is waiting to be deleted. Dead letters that are being
   * redelivered are read from that topic, so the deletion happens when they are finished.
   */
  isDoomed = false;

  get redrive(): PositionRange | null {
    return this.cursor < this.redrivenThrough ? { after: this.cursor, through: this.redrivenThrough } : null;
  }

  /**
   * The stream position up to which every dead letter has been redelivered, discarded or queued for
   * redelivery.
   */
  get floor(): number {
    return Math.max(this.cursor, this.redrivenThrough);
  }

  isDead(position: number): boolean {
    return position > this.floor && !this.isSettled(position);
  }

  isSettled(position: number): boolean {
    return (this.settled[this.#firstReaching(position)]?.after ?? position) < position;
  }

  settle({ after, through }: PositionRange): void {
    const { settled } = this;
    // Start the range of handled dead letters no earlier than `this.floor`. Dead letters up to that position
    // may be queued for redelivery, and marking them as handled would cancel it.
    const range = { after: Math.max(after, this.floor), through };
    const first = this.#firstReaching(range.after);
    let end = first;
    for (let next = settled[end]; next !== undefined && next.after <= through; next = settled[end]) {
      range.after = Math.min(range.after, next.after);
      range.through = Math.max(range.through, next.through);
      end += 1;
    }
    if (range.after < range.through) settled.splice(first, end - first, range);
    this.advance(this.cursor);
  }

  /**
   * Records that all dead letters up to stream position `position` have been redelivered or discarded. If
   * those that directly follow were already handled individually, the cursor moves past them too.
   */
  advance(position: number): void {
    const { settled } = this;
    this.cursor = position;
    let passed = 0;
    for (let next = settled[0]; next !== undefined && next.after <= this.cursor; next = settled[passed]) {
      this.cursor = Math.max(this.cursor, next.through);
      passed += 1;
    }
    settled.splice(0, passed);
  }

  expectLate(job: number, letter: LateLetter): void {
    this.late.set(job, letter);
    const [oldest = 0] = this.late.keys();
    if (this.late.size > LATE_LETTERS_MAX) this.late.delete(oldest);
  }

  #firstReaching(position: number): number {
    return lowerBound(this.settled.length, (at) => (this.settled[at]?.through ?? 0) >= position);
  }
}
