/** Joins the sorted values of a file into readings, one for each topic and time. */
import { isDeepStrictEqual } from "node:util";
import { quoted } from "../../../../common/format.ts";
import { isNoValue } from "../../../base/readings/no-value.ts";
import { type FileLines, placeText } from "./file-lines.ts";
import type { TargetField, TargetTopic } from "./mapping.ts";
import type { ReadingOptions } from "./options.ts";
import type { Entry } from "./sorter.ts";
import { textLengthOf } from "./source.ts";

/** The approximate size of a batch of readings. Each value counts as `VALUE_BYTES` plus its text. */
const BATCH_BYTES = 400_000;
const VALUE_BYTES = 80;

export interface FileReading {
  /** The first line that contributes to the reading, as `FileLines` numbers it. */
  readonly line: number;
  readonly time: number;
  readonly value: unknown;
}

/** Consecutive readings of one topic, oldest first. */
export interface ReadingBatch {
  readonly topic: TargetTopic;
  readonly readings: FileReading[];
  /** The number of the file's values that the batch covers, including the repeated ones. */
  values: number;
  /** The number of values that were dropped because the file has the same field and time again. */
  repeated: number;
}

/**
 * Calls `onConflict` for different values of one field and time, unless `duplicates` chooses one. A value always
 * wins over a word that says that there is none.
 */
export function* batchesOf(
  sorted: Iterator<Entry>,
  topics: readonly TargetTopic[],
  duplicates: ReadingOptions["duplicates"],
  lines: FileLines,
  onConflict: (timeMs: number, message: () => string) => void,
): Generator<ReadingBatch> {
  let entry: Entry | undefined = sorted.next().value;
  while (entry !== undefined) {
    const topic = topics[entry[0]] as TargetTopic;
    const batch: ReadingBatch = { topic, readings: [], values: 0, repeated: 0 };
    for (let bytes = 0; entry?.[0] === topic.index && bytes < BATCH_BYTES;) {
      const [, time, line]: Entry = entry;
      const byField = new Map<number, Entry>();
      for (; entry?.[0] === topic.index && entry[1] === time; entry = sorted.next().value) {
        const [, , , field, value] = entry;
        const earlier = byField.get(field);
        const later = entry;
        if (earlier === undefined || isNoValue(earlier[4])) byField.set(field, later);
        else if (!isNoValue(value) && duplicates === "last") byField.set(field, later);
        else if (!isNoValue(value) && duplicates === undefined && !isSame(earlier[4], value))
          onConflict(time, () => conflict(topic, earlier, later, lines));
        if (earlier) batch.repeated += 1;
        batch.values += 1;
        bytes += VALUE_BYTES + textLengthOf(value);
      }
      batch.readings.push(...payloadsOf(byField.values(), topic).map((value) => ({ line, time, value })));
    }
    yield batch;
  }
}

function isSame(one: unknown, other: unknown): boolean {
  return one === other || isDeepStrictEqual(one, other);
}

function payloadsOf(entries: Iterable<Entry>, { fields }: TargetTopic): unknown[] {
  const groups = new Map<TargetField["group"], Entry[]>();
  for (const entry of entries) {
    const { group } = fields[entry[3]] as TargetField;
    groups.getOrInsert(group, []).push(entry);
  }
  return [...groups.values()].map((group) => payloadOf(group, fields));
}

function payloadOf(entries: Iterable<Entry>, fields: readonly TargetField[]): unknown {
  // The objects have no prototype, so that a column may have any name, even `__proto__`.
  const payload: Record<string, unknown> = Object.create(null);
  for (const [, , , field, value] of entries) {
    const { path } = fields[field] as TargetField;
    const last = path.at(-1);
    if (last === undefined) return value;
    let parent = payload;
    for (const key of path.slice(0, -1)) {
      parent[key] ??= Object.create(null);
      parent = parent[key] as Record<string, unknown>;
    }
    parent[last] = value;
  }
  return payload;
}

function conflict(
  topic: TargetTopic,
  earlier: Entry,
  [, timeMs, line, field]: Entry,
  lines: FileLines,
): string {
  const one = lines.placeOf(earlier[2]);
  const other = lines.placeOf(line);
  const places =
    one.file === undefined
      ? `lines ${one.line} and ${other.line}`
      : `${placeText(one)} and ${placeText(other)}`;
  const name = quoted(topic.fields[field]?.source ?? "");
  return (
    `${places} have different values of ${name} for ${new Date(timeMs).toISOString()}. ` +
    "If a column tells sensors apart, put it in --topic as {COLUMN}. If the time of day is in a column of its own, " +
    "name both columns with --time. Otherwise choose with --duplicates first or --duplicates last"
  );
}
