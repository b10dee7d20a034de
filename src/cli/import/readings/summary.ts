/** Counts what an import has read and stored, and prints its preview and its result. */
import type { ImportResult } from "../../../../clients/js/src/administration/imports.ts";
import { formatCount, formatSpan, quoted } from "../../../../common/format.ts";
import { ClientFailure } from "../../base/failure.ts";
import { noteWarning, report } from "../../base/output.ts";
import type { FileReading, ReadingBatch } from "./batches.ts";
import { type FileLines, placeText } from "./file-lines.ts";
import { pathText } from "./mapping.ts";
import type { ReadingOptions } from "./options.ts";

const READINGS_SHOWN = 10;
const TOPICS_SHOWN = 20;
const FORMATS_SHOWN = 20;

interface TopicSummary {
  readonly topic: string;
  /** The paths of the fields, as `jangada series --field` takes them. */
  readonly fields: readonly string[];
  readonly from: string;
  readonly to: string;
  readonly readings: number;
}

export class Summary {
  badRows = 0;
  /** The files that are read in each way, keyed by the lines that describe it. */
  readonly #formats = new Map<string, { readonly lines: readonly string[]; readonly paths: string[] }>();
  readonly #lines: FileLines;
  readonly #given: ReadingOptions;
  readonly #topics = new Map<string, TopicSummary>();
  readonly #stored = { added: 0, duplicates: 0, conflicts: 0, overlapping: 0 };
  /** The readings from the first lines of the file. */
  #first: (FileReading & { readonly topic: string })[] = [];
  #repeated = 0;
  #conflict: string | undefined;
  #interleavingWarning: string | undefined;
  /** How long each topic keeps its live messages, for the topics that have an age limit. */
  readonly #liveRetentionMs = new Map<string, number>();

  constructor(given: ReadingOptions, lines: FileLines) {
    this.#given = given;
    this.#lines = lines;
  }

  describeFile(path: string, lines: readonly string[]): void {
    const format = this.#formats.getOrInsert(lines.join("\n"), { lines, paths: [] });
    format.paths.push(path);
  }

  countRead({ topic: { name, fields }, readings, repeated }: ReadingBatch): void {
    const known = this.#topics.get(name);
    this.#topics.set(name, {
      topic: name,
      fields: known?.fields ?? fields.map(({ path }) => pathText(path)),
      from: known?.from ?? timeText(readings[0]?.time),
      to: timeText(readings.at(-1)?.time),
      readings: (known?.readings ?? 0) + readings.length,
    });
    this.#repeated += repeated;
    const first = firstByLine(readings).map((reading) => ({ topic: name, ...reading }));
    this.#first = firstByLine([...this.#first, ...first]);
  }

  countStored(topic: string, result: ImportResult): void {
    for (const name of ["added", "duplicates", "conflicts", "overlapping"] as const)
      this.#stored[name] += result[name];
    const { firstConflict, firstInterleaved, liveRetentionMs } = result;
    if (firstConflict !== undefined)
      this.#conflict ??= `an earlier import has another value of ${firstConflict.field} for ${timeText(firstConflict.time)}; to replace it, ${startOver(topic)}`;
    if (firstInterleaved !== undefined)
      this.#interleavingWarning ??= `an earlier import has ${firstInterleaved.field} for the same period at other times, such as ${timeText(firstInterleaved.time)}, so sums may count that period twice; if one import was wrong, ${startOver(topic)}`;
    if (liveRetentionMs !== undefined) this.#liveRetentionMs.set(topic, liveRetentionMs);
  }

  printPreview(): Promise<void> {
    const first = this.#first.map((reading) => ({
      ...reading,
      ...this.#lines.placeOf(reading.line),
      time: timeText(reading.time),
    }));
    return this.#print({ first }, [
      ...first.map((it) => `${placeText(it)}: ${it.time} ${it.topic} ${JSON.stringify(it.value)}`),
      "This was a dry run, so nothing is imported.",
    ]);
  }

  /** Prints what was stored. Throws if a value was not, because an earlier import has another for its time. */
  async printResult(): Promise<void> {
    const { added, duplicates, conflicts, overlapping } = this.#stored;
    await this.#print(this.#stored, [
      `Imported ${formatCount(added, "value")}.`,
      ...skipped(duplicates, "value", "already imported"),
      ...skipped(conflicts, "value", "different from an earlier import"),
      ...skipped(overlapping, "value", "live readings cover that period (see --overlap)"),
    ]);
    for (const warning of [this.#interleavingWarning, this.#retentionWarning()])
      if (warning) noteWarning(warning);
    if (this.#conflict !== undefined)
      throw new ClientFailure(
        "input_failed",
        `did not import ${formatCount(conflicts, "value")}: ${this.#conflict}`,
      );
  }

  #retentionWarning(): string | undefined {
    const [first, ...others] = this.#liveRetentionMs;
    if (first === undefined) return undefined;
    const [topic, ageMs] = first;
    const more =
      others.length === 0
        ? ""
        : `, or use a filter, because this also affects ${formatCount(others.length, "other topic")}`;
    return `imported readings are kept, but live messages of ${topic} are removed after ${formatSpan(ageMs)}; to keep them too, run jangada retention set ${quoted(topic)} --age forever${more}`;
  }

  /** Describes how the files are read. Of several files, those that are read alike are described once. */
  #formatLines(): readonly string[] {
    const formats = [...this.#formats.values()];
    const [first] = formats;
    if (formats.length === 1 && first?.paths.length === 1) return first.lines;
    const omitted = formats.slice(FORMATS_SHOWN).flatMap(({ paths }) => paths).length;
    return [
      ...formats
        .slice(0, FORMATS_SHOWN)
        .flatMap(({ lines, paths: [path = "", ...others] }) => [
          `${quoted(path)}${others.length === 0 ? "" : ` and ${formatCount(others.length, "other file")}`}:`,
          ...lines.map((line) => `  ${line}`),
        ]),
      ...(omitted === 0 ? [] : [`and ${formatCount(omitted, "more file")}`]),
    ];
  }

  #print(result: object, lines: readonly string[]): Promise<void> {
    const topics = [...this.#topics.values()];
    const { badRows } = this;
    const format = this.#formatLines();
    return report(this.#given, { format, topics, badRows, repeated: this.#repeated, ...result }, [
      ...format,
      "",
      ...topics.slice(0, TOPICS_SHOWN).map(topicText),
      ...(topics.length > TOPICS_SHOWN
        ? [`and ${formatCount(topics.length - TOPICS_SHOWN, "more topic")}`]
        : []),
      ...skipped(badRows, "row", "unreadable"),
      ...skipped(this.#repeated, "value", "the file has the same field and time again"),
      "",
      ...lines,
    ]);
  }
}

function startOver(topic: string): string {
  return `run jangada import rm ${quoted(topic)}, which removes all imports of that topic, and import each file again`;
}

function firstByLine<Item extends FileReading>(readings: readonly Item[]): Item[] {
  return readings.toSorted((one, other) => one.line - other.line).slice(0, READINGS_SHOWN);
}

function skipped(count: number, noun: string, reason: string): string[] {
  return count === 0 ? [] : [`Skipped ${formatCount(count, noun)}: ${reason}.`];
}

function topicText({ topic, readings, from, to, fields }: TopicSummary): string {
  return `${topic}: ${formatCount(readings, "reading")} from ${from} to ${to}; fields: ${fields.map(quoted).join(", ")}`;
}

function timeText(timeMs = 0): string {
  return new Date(timeMs).toISOString();
}
