/**
 * Converts between log time and wall-clock dates. Log time never jumps while the cluster runs, so that
 * durations keep their length. A clock correction changes only the offset between the two, starting at its
 * log entry. Added in cluster version 8. The state record is:
 *
 *     y   count (fromMs idleMs offset)...
 *
 * An offset is stored as its absolute value, followed by 1 if it is negative and otherwise 0.
 */
import { lowerBound } from "../../../common/search.js";
import type { ByteReader } from "../../base/codec/byte-reader.js";
import type { ByteWriter } from "../../base/codec/byte-writer.js";
import type { RecordBatch } from "../records/record-batch.js";
import { openRecord, type StateRecord } from "../records/records.js";

/** A span of log time during which the wall-clock date did not jump. */
interface Era {
  readonly fromMs: number;
  /** The length of the downtime directly before this era, which log time skipped over. */
  readonly idleMs: number;
  /** The wall-clock date minus log time, according to the clocks during this era. */
  readonly offsetMs: number;
}

/** An `Era` whose dates have been adjusted for all later clock corrections. */
interface Placed {
  readonly fromMs: number;
  readonly runMs: number;
  offsetMs: number;
  /** The upper bound on this era's dates, which is the date at which the next era begins. */
  latestMs: number;
}

export type CalendarView = Pick<
  Calendar,
  "offsetMs" | "placed" | "dateOf" | "logTimeOf" | "cutoffOf" | "setBackMs" | "downtimeSince"
>;
export type Dates = Pick<Calendar, "dateOf">;

const KEY = "y";
const RECORD_VERSION = 8;
/**
 * The shortest gap between log entries that counts as downtime. A running leader writes an entry every
 * minute.
 */
const IDLE_MS_MIN = 120_000;
/**
 * The maximum number of stored eras (spans between restarts or clock corrections). It is enough for a
 * computer without a battery-backed clock that is switched off every night for ten years.
 */
const ERAS_MAX = 4_096;
/**
 * The number of most recent eras that are never merged away, because the next clock correction may have to
 * undo one of their jumps.
 */
const ERAS_KEPT = 16;
/**
 * The measurement error that is tolerated when deciding whether two clock corrections cancel each other out.
 */
const CLOCKS_AGREE_MS = 2_000;
/**
 * The fraction of a backward clock jump that a later forward jump must reach to count as undoing it. The
 * forward jump is smaller if the clock was fast before, or is set only roughly.
 */
export const UNDO_JUMP_RATIO = 0.9;
const FIRST: Era = { fromMs: 0, idleMs: 0, offsetMs: 0 };

export function dateIn(placed: Calendar["placed"], timeMs: number): number {
  if (placed.length === 0) return timeMs;
  const era = placed[Math.max(0, lowerBound(placed.length, (i) => (placed[i]?.fromMs ?? 0) > timeMs) - 1)];
  return era === undefined ? timeMs : Math.min(timeMs + era.offsetMs, era.latestMs);
}

export class Calendar {
  /** The current wall-clock date minus log time. */
  offsetMs = 0;
  #eras: Era[] = [FIRST];
  /** The eras with their corrected dates. The list is empty if the clock has never been corrected. */
  #placed: readonly Placed[] = [];
  #isChanged = false;

  /**
   * Converts a log time to a wall-clock date. The conversion is monotonic, so message dates follow stream
   * order.
   */
  dateOf(timeMs: number): number {
    return dateIn(this.#placed, timeMs);
  }

  /** The conversion table as plain data, which another thread can pass to `dateIn`. */
  get placed(): readonly Readonly<Placed>[] {
    return this.#placed;
  }

  /** Returns the earliest log time whose wall-clock date is at or after `dateMs`. */
  logTimeOf(dateMs: number): number {
    const placed = this.#placed;
    const at = lowerBound(placed.length, (i) => (placed[i]?.latestMs ?? 0) >= dateMs);
    const era = placed[at];
    if (era === undefined) return dateMs;
    const timeMs = Math.min(dateMs - era.offsetMs, placed[at + 1]?.fromMs ?? Number.POSITIVE_INFINITY);
    return at === 0 ? timeMs : Math.max(era.fromMs, timeMs);
  }

  /**
   * Returns the log time before which messages are older than `ageMs`, both in log time and by date. Both are
   * required because a clock that is set forward ages only the dates, and a clock that was ahead at startup
   * ages only log time.
   */
  cutoffOf(nowMs: number, ageMs: number): number {
    return Math.min(nowMs - ageMs, this.logTimeOf(this.dateOf(nowMs) - ageMs));
  }

  /**
   * Returns how far the last clock correction set the date back, or 0 once the date has caught up with its
   * value before the correction.
   */
  setBackMs(nowMs: number): number {
    const at = this.#eras.findLastIndex(({ offsetMs }) => offsetMs !== this.offsetMs);
    const before = this.#eras[at];
    const era = this.#eras[at + 1];
    if (before === undefined || era === undefined) return 0;
    const backMs = before.offsetMs - era.offsetMs;
    return nowMs - era.fromMs < backMs ? backMs : 0;
  }

  /**
   * Returns the cluster's total downtime since log time `sinceMs`. Outages shorter than `IDLE_MS_MIN` are not
   * recorded.
   */
  downtimeSince(sinceMs: number): number {
    const later = this.#eras.slice(
      lowerBound(this.#eras.length, (i) => (this.#eras[i]?.fromMs ?? 0) > sinceMs),
    );
    return later.reduce((sum, { idleMs }) => sum + (idleMs >= IDLE_MS_MIN ? idleMs : 0), 0);
  }

  /**
   * Records an advance of log time, and starts a new era after downtime. The first call also starts one, so
   * that the dates from a clock that was wrong from the beginning can be corrected too.
   */
  advance(fromMs: number, toMs: number): void {
    const idleMs = toMs - fromMs;
    if (idleMs >= IDLE_MS_MIN || this.#eras.length === 1)
      this.#begin({ fromMs: toMs, idleMs, offsetMs: this.offsetMs });
  }

  correct(nowMs: number, offsetMs: number): void {
    this.#begin({ fromMs: nowMs, idleMs: 0, offsetMs });
  }

  writeChanges(out: RecordBatch): void {
    if (this.#isChanged) this.writeAll(out);
    this.#isChanged = false;
  }

  writeAll(out: RecordBatch): void {
    if (this.#eras.length === 1) return;
    const { writer } = out;
    writer.byte(RECORD_VERSION);
    writer.varint(this.#eras.length - 1);
    for (const { fromMs, idleMs, offsetMs } of this.#eras.slice(1)) {
      writer.varint(fromMs);
      writer.varint(idleMs);
      writeOffset(writer, offsetMs);
    }
    out.put(KEY);
  }

  /** Loads the calendar's record, or returns false for any other record. See `Loader.take`. */
  take({ key, value }: StateRecord): boolean {
    if (key !== KEY) return false;
    const reader = openRecord(value, RECORD_VERSION);
    const eras = reader.list(() => ({
      fromMs: reader.varint(),
      idleMs: reader.varint(),
      offsetMs: readOffset(reader),
    }));
    reader.end();
    this.#set([FIRST, ...eras]);
    return true;
  }

  #begin(era: Era): void {
    const eras = [...this.#eras, era];
    if (eras.length > ERAS_MAX) eras.splice(leastMissed(eras), 1);
    this.#set(eras);
    this.#isChanged = true;
  }

  #set(eras: Era[]): void {
    this.#eras = eras;
    this.offsetMs = eras.at(-1)?.offsetMs ?? 0;
    this.#placed = eras.some(({ offsetMs }) => offsetMs !== 0) ? place(eras) : [];
  }
}

export function writeOffset(writer: ByteWriter, offsetMs: number): void {
  writer.varint(Math.abs(offsetMs));
  writer.byte(offsetMs < 0 ? 1 : 0);
}

export function readOffset(reader: ByteReader): number {
  const size = reader.varint();
  return reader.byte() === 0 ? size : 0 - size;
}

/**
 * Computes non-overlapping dates for all eras. An era keeps its dates unless they overlap those of a later
 * era, because the current clock is trusted. Each call starts from the originally recorded dates, so a wrong
 * clock shifts history only while it is wrong.
 */
function place(eras: readonly Era[]): Placed[] {
  const placed = eras.map(({ fromMs, offsetMs }, at) => {
    const next = eras[at + 1];
    const runMs = next === undefined ? 0 : next.fromMs - next.idleMs - fromMs;
    return { fromMs, runMs, offsetMs, latestMs: Number.POSITIVE_INFINITY };
  });
  const newestFirst = placed.toReversed();
  newestFirst.reduce((next, era, at) => {
    let overlapMs = endOf(era) - startOf(next);
    // Repeat until no overlap is left, because a clock may have been corrected in several steps.
    while (overlapMs > 0) {
      const behind = erasBehind(newestFirst, at, overlapMs);
      if (behind === null) break;
      for (const later of behind.eras) later.offsetMs += behind.byMs;
      overlapMs -= behind.byMs;
    }
    // Shift the era back only if all of it overlaps. If only its end does, its clock merely drifted, and its
    // earlier dates stay.
    if (overlapMs > era.runMs) era.offsetMs -= overlapMs;
    return era;
  });
  newestFirst.reduce((next, era) => {
    era.latestMs = Math.min(startOf(next), next.latestMs);
    return era;
  });
  return placed;
}

/**
 * Finds the eras after the one at index `at` whose clock was behind, and how far to shift them forward. A
 * later forward jump must leave a gap for them, and they must have run for less time than the earlier eras
 * whose dates they overlap. Returns `null` if there are none.
 */
function erasBehind(
  newestFirst: readonly Placed[],
  at: number,
  overlapMs: number,
): { eras: Placed[]; byMs: number } | null {
  const eras = [] as Placed[];
  const [first] = newestFirst.slice(at - 1, at);
  let leftMs = 0;
  // Sum the overlap over all earlier eras. One in between may also have had a clock that was behind, and so
  // overlap nothing.
  for (const era of newestFirst.slice(at))
    leftMs += Math.max(0, Math.min(era.runMs, endOf(era) - startOf(first ?? era)));
  for (let later = at - 1; ; later -= 1) {
    const era = newestFirst[later];
    const next = newestFirst[later - 1];
    if (era === undefined || next === undefined || era.runMs >= leftMs) return null;
    leftMs -= era.runMs;
    eras.push(era);
    const gapMs = startOf(next) - endOf(era);
    if (gapMs >= overlapMs - CLOCKS_AGREE_MS) return { eras, byMs: overlapMs };
    if (gapMs >= UNDO_JUMP_RATIO * overlapMs) return { eras, byMs: gapMs };
  }
}

function startOf({ fromMs, offsetMs }: Placed): number {
  return fromMs + offsetMs;
}

function endOf(era: Placed): number {
  return startOf(era) + era.runMs;
}

/** Returns the index of the era whose dates would change least if it were merged into the previous era. */
function leastMissed(eras: readonly Era[]): number {
  const harms = eras.slice(1, -ERAS_KEPT).map(({ fromMs, offsetMs }, before) => {
    const lengthMs = (eras[before + 2]?.fromMs ?? 0) - fromMs;
    return Math.abs(offsetMs - (eras[before]?.offsetMs ?? 0)) * lengthMs;
  });
  return 1 + harms.indexOf(Math.min(...harms));
}
