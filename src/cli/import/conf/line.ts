/**
 * Represents the lines of mosquitto.conf during an import. Each line collects verdicts: notes for the import
 * report, such as "carried over" or "works differently".
 */

export const VERDICT_LABELS = {
  carried: "carried over",
  unneeded: "not needed",
  differs: "works differently",
  dropped: "cannot be carried over",
  /** Stops the import, unless `--accept` names the line's option. */
  opener: "more open than mosquitto",
  /** An error that blocks the whole import until it is fixed. */
  failed: "error",
} as const;

export type VerdictKind = keyof typeof VERDICT_LABELS;

export interface Verdict {
  readonly kind: VerdictKind;
  readonly detail: string;
}

export class ConfLine {
  readonly file: string;
  readonly number: number;
  readonly option: string;
  /**
   * The text after the option name. It may be a password, so print it only for options that are known not to
   * be secret.
   */
  readonly value: string;
  readonly verdicts: Verdict[] = [];

  constructor(file: string, number: number, text: string) {
    const end = text.search(/[ \t]|$/);
    this.file = file;
    this.number = number;
    this.option = text.slice(0, end);
    this.value = text.slice(end).trim();
  }

  get place(): string {
    return `${this.file}:${this.number}`;
  }

  /** The value split at whitespace. mosquitto reads only the words that it needs, and ignores the rest. */
  get words(): readonly string[] {
    return this.value.split(/[ \t]+/);
  }

  get word(): string {
    return this.words[0] ?? "";
  }

  get isTrue(): boolean {
    return this.word === "true" || this.word === "1";
  }

  /** The value parsed as an integer, or 0 if it is not a number, as with C's `atoi`. */
  get integer(): number {
    return Number.parseInt(this.word, 10) || 0;
  }

  get hasVerdict(): boolean {
    return this.verdicts.length > 0;
  }

  addVerdict(kind: VerdictKind, detail: string): void {
    if (!this.verdicts.some((one) => one.detail === detail)) this.verdicts.push({ kind, detail });
  }
}

/**
 * A group of mosquitto.conf lines that configure one listener, one bridge, one plugin or the whole broker.
 */
export class Section {
  readonly lines: ConfLine[] = [];

  all(...options: readonly string[]): ConfLine[] {
    return this.lines.filter(({ option }) => options.includes(option));
  }

  /**
   * Returns the last line that sets one of `options`, which is the effective one, and marks the earlier lines
   * as overridden.
   */
  get(...options: readonly string[]): ConfLine | undefined {
    const lines = this.all(...options);
    const last = lines.pop();
    for (const line of lines) line.addVerdict("unneeded", `${last?.place} replaces it`);
    return last;
  }

  /**
   * Gives an import outcome (`kind`) and its explanation (`detail`) to each line of this mosquitto.conf
   * section that has none yet.
   */
  addVerdictToRest(kind: VerdictKind, detail: string): void {
    for (const line of this.lines) if (!line.hasVerdict) line.addVerdict(kind, detail);
  }
}
