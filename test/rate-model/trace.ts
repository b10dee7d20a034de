/** A readable account of a run. Consecutive messages to which the same thing happens at once share a line. */

interface Line {
  readonly ms: number;
  readonly subject: string;
  readonly event: string;
  readonly first: number | undefined;
  last: number | undefined;
  count: number;
}

export class Trace {
  readonly #lines: Line[] = [];
  /** The lines about messages at the current time, by subject and event. */
  readonly #current = new Map<string, Line>();

  add(ms: number, subject: string, event: string, number?: number): void {
    if (number === undefined || this.#lines.at(-1)?.ms !== ms) this.#current.clear();
    const key = `${subject} ${event}`;
    const known = this.#current.get(key);
    if (known !== undefined) {
      known.last = number;
      known.count += 1;
      return;
    }
    const line = { ms, subject, event, first: number, last: number, count: 1 };
    this.#lines.push(line);
    if (number !== undefined) this.#current.set(key, line);
  }

  text(): string {
    return this.#lines
      .map(({ ms, subject, event, first, last, count }) => {
        const messages = count > 1 ? ` ${count} of #${first} to #${last}` : ` #${first}`;
        return `${(ms / 1_000).toFixed(3).padStart(9)}  ${subject.padEnd(8)} ${event}${first === undefined ? "" : messages}`;
      })
      .join("\n");
  }
}
