/**
 * Tracks which dead letters of a consumer or a shared subscription have been redriven or discarded. Their
 * topic is append-only, so these are recorded as ranges of positions.
 */
import { lowerBound } from "../../../common/search.ts";

/** A range of stream positions, from `after` (exclusive) to `through` (inclusive). */
export interface PositionRange {
  readonly after: number;
  readonly through: number;
}

/**
 * A dead letter that was written because the job's last lease expired. The worker may still report the job as
 * done, which withdraws the dead letter.
 */
export interface LateLetter extends PositionRange {
  readonly lease: number;
}

const LATE_LETTERS_MAX = 1_000;

export class DeadLetters {
  /**
   * The stream position up to which each dead letter has been queued for redelivery or
   * discarded.
   */
  cursor = 0;
  /**
   * Records an operator's request to redeliver all dead letters: it covers those up to this stream position.
   * The request must be remembered because the dead letters are put back in the job queue gradually.
   */
  redrivenThrough = 0;
  /**
   * The dead letters that were redelivered or discarded out of order, for example because an operator picked
   * one from the middle of the list. They are kept as sorted ranges of stream positions, with adjacent ranges
   * merged.
   */
  readonly settled: PositionRange[] = [];
  /**
   * The dead letters of jobs that timed out, keyed by job id, oldest first. If a slow worker reports such a
   * job as done after all, its dead letter is looked up here and discarded.
   */
  readonly late = new Map<number, LateLetter>();
  /**
   * Whether the dead-letter topic is waiting to be deleted. Dead letters that are being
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
    // Cut the range of dead letters to mark as handled, so that it starts no earlier than `this.floor`. An
    // operator may have asked to redeliver all dead letters up to that position, and marking them would
    // cancel the request.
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
