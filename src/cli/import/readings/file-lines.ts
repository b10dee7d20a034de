/**
 * Numbers the lines of several files consecutively, so that one number says where a value is from, and a later
 * file's values sort after those of an earlier one.
 */
import { quoted } from "../../../../common/format.ts";
import type { TargetTopic } from "./mapping.ts";
import type { Entry } from "./sorter.ts";

/** How many changes of file are remembered for each field, to notice files that alternate. */
const RECENT_FILES_MAX = 64;

/** A line of an imported file. `file` is absent if only one is imported. */
export interface Place {
  readonly file?: string;
  readonly line: number;
}

export function placeText({ file, line }: Place): string {
  return file === undefined ? `line ${line}` : `${quoted(file)}: line ${line}`;
}

export class FileLines {
  readonly #paths: readonly string[];
  /** For each file that was begun, the number that precedes those of its lines. */
  readonly #offsets: number[] = [];
  #last = 0;

  constructor(paths: readonly string[]) {
    this.#paths = paths;
  }

  beginFile(): void {
    this.#offsets.push(this.#last);
  }

  /** Returns the number of a line of the current file. */
  numberOf(line: number): number {
    const number = (this.#offsets.at(-1) ?? 0) + line;
    this.#last = Math.max(this.#last, number);
    return number;
  }

  placeOf(number: number): Place {
    if (this.#paths.length === 1) return { line: number };
    const at = this.#fileAt(number);
    return { file: this.#paths[at] ?? "", line: number - (this.#offsets[at] ?? 0) };
  }

  /**
   * Returns a warning if a field's values alternate between files, which may then be from different sensors.
   * Files that follow each other, or that repeat each other's times, are in order.
   */
  alternationIn(sorted: Iterable<Entry>, topics: readonly TargetTopic[]): string | undefined {
    if (this.#paths.length === 1) return undefined;
    const series = new Map<string, { timeMs: number; readonly files: number[] }>();
    for (const [topic, timeMs, number, field] of sorted) {
      const seen = series.getOrInsert(`${topic} ${field}`, { timeMs: 0, files: [] });
      if (seen.timeMs === timeMs) continue;
      seen.timeMs = timeMs;
      const file = this.#fileAt(number);
      const { files } = seen;
      if (files.at(-1) === file) continue;
      // One file may fill a gap in another, so only the second return to a file counts.
      if (files.filter((other) => other === file).length === 2) {
        const [one, other] = [file, files.at(-1) ?? 0].map((at) => quoted(this.#paths[at] ?? ""));
        const name = quoted(topics[topic]?.fields[field]?.source ?? "");
        return `${one} and ${other} have ${name} for the same period at other times, so sums may count it twice; if they are from different sensors, import each into its own topic`;
      }
      if (files.push(file) > RECENT_FILES_MAX) files.shift();
    }
    return undefined;
  }

  /** Returns the index of the file that has a line, by binary search. */
  #fileAt(number: number): number {
    let low = 0;
    for (let high = this.#offsets.length - 1; low < high;) {
      const middle = Math.ceil((low + high) / 2);
      if ((this.#offsets[middle] ?? 0) < number) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}
