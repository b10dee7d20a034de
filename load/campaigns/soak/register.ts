/** Checks a topic whose only writer publishes rising numbers, one at a time. A number may be stored twice, but never after a higher number. */
import type { Report } from "../harness/campaign.ts";

export class Register {
  readonly topic: string;
  /** The last number that was published, the last that was acknowledged, and the last seen in the log. */
  written = 0;
  acknowledged = 0;
  stored = 0;
  readonly #report: Report;
  readonly #outcomes = new Map<number, "ok" | "refused">();
  readonly #seen = new Set<number>();

  constructor(topic: string, report: Report) {
    this.topic = topic;
    this.#report = (kind, detail) => report(kind, `${topic}: ${detail}`);
  }

  next(): number {
    this.written += 1;
    return this.written;
  }

  settle(number: number, outcome: "ok" | "refused"): void {
    this.#outcomes.set(number, outcome);
    if (outcome === "ok") this.acknowledged = number;
  }

  /** Checks the topic's next message in the log. */
  take(number: number): void {
    if (!(number <= this.written)) this.#report("phantom", `${number} was never published`);
    else if (number < this.stored) this.#report("reordered", `${number} comes after ${this.stored}`);
    else this.stored = number;
    this.#seen.add(number);
  }

  /** Called before a read of the retained message. The returned function takes the number that was read. */
  beginRead(): (number: number) => void {
    const least = Math.max(this.acknowledged, this.stored);
    return (number) => {
      if (!(number >= least && number <= this.written))
        this.#report("wrong_answer", `${number} is retained, although ${least} was committed`);
    };
  }

  /** Reports acknowledged numbers that are missing, and refused numbers that are stored. Call it after reading the whole log. */
  judge(): void {
    for (const [number, outcome] of this.#outcomes) {
      if (outcome === "ok" && !this.#seen.has(number)) this.#report("missing", `${number} was acknowledged`);
      if (outcome === "refused" && this.#seen.has(number)) this.#report("refused_but_stored", `${number}`);
    }
  }
}
