/** Which of the letters in a consumer's topic `$dead/NAME` still count. The topic only grows, so the others are ranges of positions. */
import { lowerBound } from "../../../common/search.js";
import type { Range } from "./consumer-view.js";

/** A letter whose job's last lease ran out. Its worker may yet report that the job is done. */
export interface LateLetter extends Range {
  readonly lease: number;
}

const LATE_LETTERS_MAX = 1_000;

export class DeadLetters {
  /** Every letter up to here is redriven or discarded. */
  cursor = 0;
  /** The letters up to here are redriven, and those above the cursor have yet to enter the table. */
  redrivenThrough = 0;
  /** The letters above the cursor that were redriven or discarded by themselves, in order. No two ranges touch. */
  readonly settled: Range[] = [];
  /** By the number of the job, oldest first. */
  readonly late = new Map<number, LateLetter>();
  /** The topic was deleted while redriven jobs needed it. It goes when they are finished. */
  isDoomed = false;

  get redrive(): Range | null {
    return this.cursor < this.redrivenThrough ? { after: this.cursor, through: this.redrivenThrough } : null;
  }

  /** Every letter up to here is redriven or discarded, or is about to be read for a redrive. */
  get floor(): number {
    return Math.max(this.cursor, this.redrivenThrough);
  }

  isDead(position: number): boolean {
    return position > this.floor && !this.isSettled(position);
  }

  isSettled(position: number): boolean {
    return (this.settled[this.#firstReaching(position)]?.after ?? position) < position;
  }

  settle({ after, through }: Range): void {
    const { settled } = this;
    // A redrive that is under way must not lose letters.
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

  /** Moves the cursor at least so far, and past the ranges that it reaches. */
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
