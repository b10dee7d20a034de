/** A line of mosquitto.conf, and what becomes of it. */

export const VERDICTS = {
  carried: "carried over",
  unneeded: "not needed",
  differs: "works differently",
  dropped: "cannot be carried over",
  opener: "more open than mosquitto",
  /** Nothing is imported until it is mended. */
  failed: "error",
} as const;

export type VerdictKind = keyof typeof VERDICTS;

export interface Verdict {
  readonly kind: VerdictKind;
  readonly detail: string;
}

export class Line {
  readonly file: string;
  readonly number: number;
  readonly option: string;
  /** The rest of the line. It may be a password, and so is not for messages unless the option is known to have none. */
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

  /** mosquitto reads the words that it needs, and ignores the rest of the line. */
  get words(): readonly string[] {
    return this.value.split(/[ \t]+/);
  }

  get word(): string {
    return this.words[0] ?? "";
  }

  get isTrue(): boolean {
    return this.word === "true" || this.word === "1";
  }

  /** As C's `atoi`. */
  get integer(): number {
    return Number.parseInt(this.word, 10) || 0;
  }

  get isJudged(): boolean {
    return this.verdicts.length > 0;
  }

  say(kind: VerdictKind, detail: string): void {
    if (!this.verdicts.some((one) => one.detail === detail)) this.verdicts.push({ kind, detail });
  }
}

/** The lines of one listener, one bridge or one plugin, or those for the whole broker. */
export class Section {
  readonly lines: Line[] = [];

  all(...options: readonly string[]): Line[] {
    return this.lines.filter(({ option }) => options.includes(option));
  }

  /** The line that counts, which is the last. */
  get(...options: readonly string[]): Line | undefined {
    const lines = this.all(...options);
    const last = lines.pop();
    for (const line of lines) line.say("unneeded", `${last?.place} replaces it`);
    return last;
  }

  /** Gives a verdict to the lines that have none yet. */
  sayOfRest(kind: VerdictKind, detail: string): void {
    for (const line of this.lines) if (!line.isJudged) line.say(kind, detail);
  }
}
