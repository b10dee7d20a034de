/**
 * Decides which values of an import are new, by comparing them with a topic's stored readings. A value is
 * identified by its time and its field. This module does no I/O.
 */
import { isDeepStrictEqual } from "node:util";
import { firstIndex } from "../../../../common/search.ts";
import { invalid } from "../../../base/errors.ts";
import { WHOLE } from "../../../base/readings/fields.ts";
import { isNoValue } from "../../../base/readings/no-value.ts";

/** A parsed JSON payload, with its time in milliseconds since 1970. */
export interface TimedPayload {
  readonly time: number;
  readonly value: unknown;
}

/**
 * Two live readings that are at most this far apart cover the time between them. It allows for a device that
 * reports hourly. A longer pause is a gap, which an import may fill.
 */
export const LIVE_GAP_MS = 65 * 60_000;
/**
 * An imported value this close in time to a live reading is skipped as the same measurement. The old system
 * and this node may have given it slightly different timestamps.
 */
const SKEW_MS = 5_000;
const FIELDS_MAX = 10_000;

type Outcome = "added" | "duplicates" | "conflicts" | "overlapping";

export interface ImportCounts extends Record<Outcome, number> {
  firstConflict?: { readonly time: number; readonly field: string };
  firstInterleaved?: { readonly time: number; readonly field: string };
}

/** One field of one imported reading. */
interface Candidate extends TimedPayload {
  outcome: Outcome;
  /** The times of the nearest live readings of the same field that have been seen on each side. */
  liveBeforeMs: number;
  liveAfterMs: number;
  /** The time of a previously imported value that lies between this value and the batch's preceding one. */
  importedBeforeMs: number | null;
}

/** A node in the tree of the batch's JSON fields. The root stands for the whole payload. */
interface Field {
  readonly path: string;
  readonly children: Map<string, Field>;
  /** The field's values in the batch, sorted by time. */
  readonly candidates: Candidate[];
  /** The last of them that does not repeat an earlier one. */
  kept?: Candidate;
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Judges a second value for a time and field. A value replaces a reading that says that there is none. */
function outcomeOfRepeat(first: unknown, second: unknown): Outcome {
  if (isNoValue(second)) return "duplicates";
  if (isNoValue(first)) return "added";
  return first === second || isDeepStrictEqual(first, second) ? "duplicates" : "conflicts";
}

export class ImportBatch {
  readonly #root: Field = { path: WHOLE, children: new Map(), candidates: [] };
  readonly #fields: Field[] = [this.#root];
  /** Each reading with its values, in the order in which its payload has them. */
  readonly #rows: { readonly reading: TimedPayload; readonly candidates: readonly Candidate[] }[] = [];

  /** Adds a reading to import. Readings must be added in time order, and before any comparison. */
  add(reading: TimedPayload): void {
    const candidates: Candidate[] = [];
    this.#collect(this.#root, reading.time, reading.value, candidates);
    this.#rows.push({ reading, candidates });
  }

  /** Skips the values that a previously imported reading already has. */
  compareWithImported({ time, value: payload }: TimedPayload): void {
    visitFields(this.#root, payload, ({ candidates }, value) => {
      const first = firstIndex(candidates, (it) => it.time >= time);
      const next = candidates[first];
      if (!isNoValue(value) && first > 0 && next !== undefined && next.time > time)
        next.importedBeforeMs ??= time;
      for (let at = first; ; at += 1) {
        const candidate = candidates[at];
        if (candidate?.time !== time) return;
        const outcome = outcomeOfRepeat(value, candidate.value);
        if (outcome !== "added") candidate.outcome = outcome;
      }
    });
  }

  /** Notes a live reading, so that `finish` skips the values in the periods that live readings cover. */
  compareWithLive({ time, value: payload }: TimedPayload): void {
    visitFields(this.#root, payload, ({ candidates }, value) => {
      if (value === null) return;
      const at = firstIndex(candidates, (it) => it.time >= time);
      const later = candidates[at];
      const earlier = candidates[at - 1];
      if (later !== undefined) later.liveBeforeMs = Math.max(later.liveBeforeMs, time);
      if (earlier !== undefined) earlier.liveAfterMs = Math.min(earlier.liveAfterMs, time);
    });
  }

  /** Ends the comparisons, and counts the values by their outcome. */
  finish(): ImportCounts {
    const counts: ImportCounts = { added: 0, duplicates: 0, conflicts: 0, overlapping: 0 };
    for (const { path, candidates } of this.#fields) {
      markOverlapping(candidates);
      for (const { outcome, time, importedBeforeMs } of candidates) {
        counts[outcome] += 1;
        if (outcome === "added" && importedBeforeMs !== null)
          counts.firstInterleaved ??= { time: importedBeforeMs, field: path };
        if (outcome === "conflicts" && time < (counts.firstConflict?.time ?? Number.POSITIVE_INFINITY))
          counts.firstConflict = { time, field: path };
      }
    }
    return counts;
  }

  /** Yields the readings to store, without their skipped values. Call `finish` first. */
  *newReadings(): Iterable<TimedPayload> {
    const isAdded = ({ outcome }: Candidate): boolean => outcome === "added";
    for (const { reading, candidates } of this.#rows) {
      if (!candidates.some(isAdded)) continue;
      yield candidates.every(isAdded)
        ? reading
        : { time: reading.time, value: withoutSkipped(reading.value, candidates.values()) };
    }
  }

  #collect(field: Field, time: number, value: unknown, row: Candidate[]): void {
    if (isObject(value)) {
      for (const key of Object.keys(value)) this.#collect(this.#child(field, key), time, value[key], row);
      return;
    }
    if (typeof value === "number" && !Number.isFinite(value))
      throw invalid(`the reading of ${new Date(time).toISOString()} has a number that is too large`);
    const { candidates } = field;
    const first = field.kept?.time === time ? field.kept : undefined;
    const candidate: Candidate = {
      time,
      value,
      outcome: first === undefined ? "added" : outcomeOfRepeat(first.value, value),
      liveBeforeMs: Number.NEGATIVE_INFINITY,
      liveAfterMs: Number.POSITIVE_INFINITY,
      importedBeforeMs: null,
    };
    if (candidate.outcome === "added") field.kept = candidate;
    candidates.push(candidate);
    row.push(candidate);
  }

  #child(parent: Field, key: string): Field {
    const known = parent.children.get(key);
    if (known !== undefined) return known;
    if (this.#fields.length > FIELDS_MAX)
      throw invalid(`the readings have more than ${FIELDS_MAX} different fields: use several topics`);
    const path = parent === this.#root ? key : `${parent.path}.${key}`;
    const field: Field = { path, children: new Map(), candidates: [] };
    parent.children.set(key, field);
    this.#fields.push(field);
    return field;
  }
}

/** Calls `visit` for each value of a stored payload whose field also occurs in the batch. */
function visitFields(field: Field, value: unknown, visit: (field: Field, value: unknown) => void): void {
  if (!isObject(value)) visit(field, value);
  if (value === null || typeof value !== "object" || field.children.size === 0) return;
  // Look into arrays too, because a series reads `phases[1]` from an array and from the key "1" alike.
  for (const [key, inner] of Object.entries(value)) {
    const child = field.children.get(key);
    if (child !== undefined) visitFields(child, inner, visit);
  }
}

/**
 * Marks the values of one field that live readings cover. Each live reading was noted only on the two values
 * next to it, so its time is first passed on to the others.
 */
function markOverlapping(candidates: readonly Candidate[]): void {
  let beforeMs = Number.NEGATIVE_INFINITY;
  for (const candidate of candidates) {
    beforeMs = Math.max(beforeMs, candidate.liveBeforeMs);
    candidate.liveBeforeMs = beforeMs;
  }
  let afterMs = Number.POSITIVE_INFINITY;
  for (const candidate of candidates.toReversed()) {
    const { time, liveBeforeMs, liveAfterMs, outcome } = candidate;
    afterMs = Math.min(afterMs, liveAfterMs);
    const isCovered =
      afterMs - liveBeforeMs <= LIVE_GAP_MS || Math.min(time - liveBeforeMs, afterMs - time) <= SKEW_MS;
    if (isCovered && outcome === "added") candidate.outcome = "overlapping";
  }
}

/**
 * Returns a copy of a payload with only its added values, or `undefined` if it has none. `candidates` yields the
 * payload's values in order.
 */
function withoutSkipped(value: unknown, candidates: Iterator<Candidate, undefined>): unknown {
  if (!isObject(value)) return candidates.next().value?.outcome === "added" ? value : undefined;
  const entries = Object.entries(value)
    .map(([key, inner]) => [key, withoutSkipped(inner, candidates)])
    .filter(([, inner]) => inner !== undefined);
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}
