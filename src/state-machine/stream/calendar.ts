/**
 * Converts between wall-clock dates and the cluster's replicated clock, which timestamps the Raft log
 * entries. The replicated clock never jumps while the cluster runs, so that durations keep their length.
 * Correcting the wall clock changes only the offset between the two, from that log entry on.
 *
 * The history is saved under the key `y`. For each period between outages or
 * corrections, it has the start time, the downtime just before, and the offset:
 *
 *     y   count (fromMs idleMs offset)...
 *
 * An offset is stored as its absolute value, followed by 1 if it is negative and otherwise 0.
 */
import { lowerBound } from "../../../common/search.ts";
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { openRecord, type StateRecord } from "../records/records.ts";

/**
 * A period during which the cluster ran without an outage or a correction of the wall clock. Within it,
 * wall-clock time and the cluster's replicated clock differ by a constant offset.
 */
interface Era {
  readonly fromMs: number;
  /**
   * How long the cluster was down directly before this period of operation. The cluster's replicated clock
   * jumped forward by this much.
   */
  readonly idleMs: number;
  /**
   * The nodes' wall-clock time minus the cluster's replicated clock, as observed during this period. It is a
   * historical record, and is not changed if the wall clock later proves to have been wrong.
   */
  readonly offsetMs: number;
}

/**
 * A period in which the cluster ran without an outage or a clock change, used to convert Raft log timestamps
 * to dates. It starts at the timestamp `fromMs` and lasts `runMs`. Adding `offsetMs` to a timestamp gives the
 * date, corrected for any wall-clock error that was discovered later.
 */
interface Placed {
  readonly fromMs: number;
  readonly runMs: number;
  offsetMs: number;
  /**
   * An upper limit on the dates reported for messages from this period, so that dates never go backwards. If
   * the period ended with the clock being set back from 12:05 to 12:00, the messages of its last five minutes
   * are all dated 12:00.
   */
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
 * The shortest gap between the timestamps of two Raft log entries that counts as cluster downtime. A running
 * leader writes an entry every minute, even when idle.
 */
const IDLE_MS_MIN = 120_000;
/**
 * The maximum number of periods in the history that converts stored timestamps to wall-clock dates. Each
 * outage or clock correction starts a new period. The limit is enough for a computer without a battery-backed
 * clock that is switched off every night for ten years.
 */
const ERAS_MAX = 4_096;
/**
 * The cluster keeps a list of its outages and wall-clock changes, from which it computes the dates of
 * messages. When the list is full, entries are merged, except for this many of the newest. A recent clock
 * change may yet prove to be a mistake, and can be undone only while it has its own entry.
 */
const ERAS_KEPT = 16;
/**
 * The measurement error that is tolerated when deciding whether two clock corrections cancel each other out.
 */
const CLOCKS_AGREE_MS = 2_000;
/**
 * A forward jump of the wall clock counts as undoing an earlier backward jump if it is at least this fraction
 * of that jump's size. The two need not be equal, because the clock may have been fast to begin with, or may
 * have been reset only roughly.
 */
export const UNDO_JUMP_RATIO = 0.9;
const FIRST: Era = { fromMs: 0, idleMs: 0, offsetMs: 0 };

export function dateIn(placed: Calendar["placed"], timeMs: number): number {
  if (placed.length === 0) return timeMs;
  const era = placed[Math.max(0, lowerBound(placed.length, (i) => (placed[i]?.fromMs ?? 0) > timeMs) - 1)];
  return era === undefined ? timeMs : Math.min(timeMs + era.offsetMs, era.latestMs);
}

export class Calendar {
  /** The offset that currently has to be added to the cluster's replicated clock to get wall-clock time. */
  offsetMs = 0;
  #eras: Era[] = [FIRST];
  /**
   * The table that converts stored timestamps to wall-clock dates, with one entry for each period between
   * outages or clock corrections. It is empty if the wall clock has never been corrected.
   */
  #placed: readonly Placed[] = [];
  #isChanged = false;

  /**
   * Converts a time on the cluster's replicated clock to a wall-clock date. The conversion is monotonic, so a
   * later message never gets an earlier date.
   */
  dateOf(timeMs: number): number {
    return dateIn(this.#placed, timeMs);
  }

  /**
   * The table that converts times on the cluster's replicated clock to wall-clock dates. It is plain data, so
   * another thread can receive it and convert times with `dateIn`.
   */
  get placed(): readonly Readonly<Placed>[] {
    return this.#placed;
  }

  /**
   * Converts a wall-clock date to a time on the cluster's replicated clock. It returns the earliest time
   * whose date is at or after `dateMs`.
   */
  logTimeOf(dateMs: number): number {
    const placed = this.#placed;
    const at = lowerBound(placed.length, (i) => (placed[i]?.latestMs ?? 0) >= dateMs);
    const era = placed[at];
    if (era === undefined) return dateMs;
    const timeMs = Math.min(dateMs - era.offsetMs, placed[at + 1]?.fromMs ?? Number.POSITIVE_INFINITY);
    return at === 0 ? timeMs : Math.max(era.fromMs, timeMs);
  }

  /**
   * Returns the timestamp before which messages are older than `ageMs`. A message must be that old by two
   * measures, because each alone can make it seem too old:
   *
   * - Wall-clock dates, which jump when the wall clock is set forward.
   * - The cluster's replicated clock, which jumps too far if the wall clock is ahead when the cluster starts.
   */
  cutoffOf(nowMs: number, ageMs: number): number {
    return Math.min(nowMs - ageMs, this.logTimeOf(this.dateOf(nowMs) - ageMs));
  }

  /**
   * Returns how far the wall clock was set back by its last correction, for as long as it is repeating times
   * that it has shown before. For example, after it is set back by an hour, the result is one hour for the
   * next hour, and then 0.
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
   * Returns the cluster's total downtime since `sinceMs`, a time on its replicated clock. Outages shorter
   * than `IDLE_MS_MIN` are not recorded.
   */
  downtimeSince(sinceMs: number): number {
    const later = this.#eras.slice(
      lowerBound(this.#eras.length, (i) => (this.#eras[i]?.fromMs ?? 0) > sinceMs),
    );
    return later.reduce((sum, { idleMs }) => sum + (idleMs >= IDLE_MS_MIN ? idleMs : 0), 0);
  }

  /**
   * Notes that the cluster's replicated clock moved from `fromMs` to `toMs`. A long gap means that the
   * cluster was down, so the start of a new period of uptime is recorded. The very first call records one
   * too. If the wall clock later turns out to have been wrong, message dates are corrected period by period.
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

  /** Loads the stored history of outages and wall-clock corrections. Returns false for any other record. */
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
 * Builds the table that converts stored timestamps to wall-clock dates. `eras` are the periods between
 * outages and clock corrections.
 *
 * If the wall clock was set back, two periods cover the same dates. The current clock is assumed to be right,
 * and past periods are shifted to remove the overlap. `eras` is never modified, so if the current clock is
 * itself corrected later, the next call undoes the shift.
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
    // Correct the dates of messages that were stored while the wall clock was mistakenly behind. For example,
    // if it was set back by 3 hours (`overlapMs`) and soon set forward again, add 3 hours to the dates in
    // between. Loop, because the clock may have been put right in several steps.
    while (overlapMs > 0) {
      const behind = erasBehind(newestFirst, at, overlapMs);
      if (behind === null) break;
      for (const later of behind.eras) later.offsetMs += behind.byMs;
      overlapMs -= behind.byMs;
    }
    // The wall clock was found to be `overlapMs` ahead after `era`, a period of uptime that lasted
    // `era.runMs`. A clock cannot gain an hour in ten minutes, for example. So if the error exceeds the
    // period's length, the clock was ahead from the start, and all dates in the period are moved back.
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
 * Checks whether it was a mistake that the wall clock was set back by `overlapMs`. `newestFirst` lists the
 * cluster's periods of uptime, and the change came after the period at index `at`.
 *
 * The clock setting that was in use longer is trusted. For example, the cluster runs from 09:00 to 12:00, and
 * the clock is then set back to 09:00. That was a mistake if it is undone within 3 hours of uptime.
 *
 * Returns the periods with wrong dates and the amount to add to those dates, or `null` if there are none.
 */
function erasBehind(
  newestFirst: readonly Placed[],
  at: number,
  overlapMs: number,
): { eras: Placed[]; byMs: number } | null {
  const eras = [] as Placed[];
  const [first] = newestFirst.slice(at - 1, at);
  let leftMs = 0;
  // The wall clock was set back, say to 09:00. Add up in `leftMs` how long the cluster had already run with
  // the clock showing a time after 09:00, over all earlier periods of uptime. The change counts as a mistake
  // only if it was undone in less time than that.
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

/**
 * Chooses which period to drop when `eras` is full, and returns its index. `eras` lists the cluster's periods
 * of uptime, each with the clock offset that gives the dates of its messages. A dropped period takes the
 * offset of the period before it, so the choice is the period whose dates would change least.
 */
function leastMissed(eras: readonly Era[]): number {
  const harms = eras.slice(1, -ERAS_KEPT).map(({ fromMs, offsetMs }, before) => {
    const lengthMs = (eras[before + 2]?.fromMs ?? 0) - fromMs;
    return Math.abs(offsetMs - (eras[before]?.offsetMs ?? 0)) * lengthMs;
  });
  return 1 + harms.indexOf(Math.min(...harms));
}
