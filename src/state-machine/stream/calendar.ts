/**
 * Turns the log's time into dates. The log's time never jumps while the cluster runs, so that durations keep their length. A correction
 * of the clocks changes only the offset between the two, from its entry on. Since behaviour 8.
 *
 *     y   count (fromMs idleMs offset)...     an offset is its size, and 1 if it is negative or else 0
 */
import { lowerBound } from "../../../common/search.js";
import type { ByteReader } from "../../base/codec/byte-reader.js";
import type { ByteWriter } from "../../base/codec/byte-writer.js";
import type { RecordBatch } from "../records/record-batch.js";
import { openRecord, type StateRecord } from "../records/records.js";

/** A stretch of the log in which the dates did not jump. */
interface Era {
  readonly fromMs: number;
  /** The downtime before it, over which the log's time has stepped. */
  readonly idleMs: number;
  /** The date by the clocks of those days, minus the log's time. */
  readonly offsetMs: number;
}

/** An era with the dates that it has today. */
interface Placed {
  readonly fromMs: number;
  readonly runMs: number;
  offsetMs: number;
  /** The date at which the next era begins. */
  latestMs: number;
}

export type CalendarView = Pick<
  Calendar,
  "offsetMs" | "placed" | "dateOf" | "logTimeOf" | "cutoffOf" | "setBackMs" | "downtimeSince"
>;
export type Dates = Pick<Calendar, "dateOf">;

const KEY = "y";
const RECORD_VERSION = 8;
/** A running leader writes an entry every minute. */
const IDLE_MS_MIN = 120_000;
/** Enough for a computer without a battery clock that is switched off every night for ten years. */
const ERAS_MAX = 4_096;
/** The next correction may have to take back one of the newest jumps. */
const ERAS_KEPT = 16;
/** Two corrections that cancel each other are measured with this much error. */
const CLOCKS_AGREE_MS = 2_000;
/** A jump forward by this share of a jump back undoes it. It falls short if the clock was fast before, or is set roughly. */
export const PUT_RIGHT_SHARE = 0.9;
const FIRST: Era = { fromMs: 0, idleMs: 0, offsetMs: 0 };

export function dateIn(placed: Calendar["placed"], timeMs: number): number {
  if (placed.length === 0) return timeMs;
  const era = placed[Math.max(0, lowerBound(placed.length, (i) => (placed[i]?.fromMs ?? 0) > timeMs) - 1)];
  return era === undefined ? timeMs : Math.min(timeMs + era.offsetMs, era.latestMs);
}

export class Calendar {
  /** The date minus the log's time, now. */
  offsetMs = 0;
  #eras: Era[] = [FIRST];
  /** Empty while the dates have never been corrected. */
  #placed: readonly Placed[] = [];
  #isChanged = false;

  /** Never smaller for a later time, so the dates of messages follow the order of the stream. */
  dateOf(timeMs: number): number {
    return dateIn(this.#placed, timeMs);
  }

  /** Plain values, from which `dateIn` gives dates in another thread. */
  get placed(): readonly Readonly<Placed>[] {
    return this.#placed;
  }

  /** The first time of the log that has this date or a later one. */
  logTimeOf(dateMs: number): number {
    const placed = this.#placed;
    const at = lowerBound(placed.length, (i) => (placed[i]?.latestMs ?? 0) >= dateMs);
    const era = placed[at];
    if (era === undefined) return dateMs;
    const timeMs = Math.min(dateMs - era.offsetMs, placed[at + 1]?.fromMs ?? Number.POSITIVE_INFINITY);
    return at === 0 ? timeMs : Math.max(era.fromMs, timeMs);
  }

  /**
   * The log's time before which messages are older than `ageMs`, by that time and by their dates. A clock that is set ahead makes only
   * the dates too old, and one that was ahead at a start only the log's time.
   */
  cutoffOf(nowMs: number, ageMs: number): number {
    return Math.min(nowMs - ageMs, this.logTimeOf(this.dateOf(nowMs) - ageMs));
  }

  /** By how much the last correction set the dates back, while they have not got to where they were before it; else 0. */
  setBackMs(nowMs: number): number {
    const at = this.#eras.findLastIndex(({ offsetMs }) => offsetMs !== this.offsetMs);
    const before = this.#eras[at];
    const era = this.#eras[at + 1];
    if (before === undefined || era === undefined) return 0;
    const backMs = before.offsetMs - era.offsetMs;
    return nowMs - era.fromMs < backMs ? backMs : 0;
  }

  /** For how long the cluster has been down since that time of the log. Short stops are not known. */
  downtimeSince(sinceMs: number): number {
    const later = this.#eras.slice(
      lowerBound(this.#eras.length, (i) => (this.#eras[i]?.fromMs ?? 0) > sinceMs),
    );
    return later.reduce((sum, { idleMs }) => sum + (idleMs >= IDLE_MS_MIN ? idleMs : 0), 0);
  }

  /** The log's time moves on. The first call begins an era, so that a clock which was wrong from the start can be taken back too. */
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

  /** See `Loader.take`. */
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
 * An era keeps its dates unless they overlap those of a later one. The present clock is believed, so each call begins anew from the
 * dates as they were given, and a wrong clock moves the past only for as long as it is wrong.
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
    // A clock may have been put right in several steps.
    while (overlapMs > 0) {
      const behind = erasBehind(newestFirst, at, overlapMs);
      if (behind === null) break;
      for (const later of behind.eras) later.offsetMs += behind.byMs;
      overlapMs -= behind.byMs;
    }
    // An era that only ends too late had a clock that drifted, and keeps its earlier dates.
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
 * The eras that followed the one `at` with a clock that was behind: a later jump forward leaves room for them, and they ran for less
 * time than the earlier eras whose dates they overlap.
 */
function erasBehind(
  newestFirst: readonly Placed[],
  at: number,
  overlapMs: number,
): { eras: Placed[]; byMs: number } | null {
  const eras = [] as Placed[];
  const [first] = newestFirst.slice(at - 1, at);
  let leftMs = 0;
  // An era in between may have been behind too, and so overlap nothing.
  for (const era of newestFirst.slice(at))
    leftMs += Math.max(0, Math.min(era.runMs, endOf(era) - startOf(first ?? era)));
  for (let later = at - 1; ; later -= 1) {
    const era = newestFirst[later];
    const next = newestFirst[later - 1];
    if (era === undefined || next === undefined || era.runMs >= leftMs) return null;
    leftMs -= era.runMs;
    eras.push(era);
    const roomMs = startOf(next) - endOf(era);
    if (roomMs >= overlapMs - CLOCKS_AGREE_MS) return { eras, byMs: overlapMs };
    if (roomMs >= PUT_RIGHT_SHARE * overlapMs) return { eras, byMs: roomMs };
  }
}

function startOf({ fromMs, offsetMs }: Placed): number {
  return fromMs + offsetMs;
}

function endOf(era: Placed): number {
  return startOf(era) + era.runMs;
}

/** The index of the era whose dates change least if the one before it takes over. */
function leastMissed(eras: readonly Era[]): number {
  const harms = eras.slice(1, -ERAS_KEPT).map(({ fromMs, offsetMs }, before) => {
    const lengthMs = (eras[before + 2]?.fromMs ?? 0) - fromMs;
    return Math.abs(offsetMs - (eras[before]?.offsetMs ?? 0)) * lengthMs;
  });
  return 1 + harms.indexOf(Math.min(...harms));
}
