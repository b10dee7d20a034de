/** Uses the order of rows to place local times that occur twice, when daylight saving time ends. */
import { formatCount } from "../../../../common/format.ts";
import { DAY_MS } from "../../../../common/units.ts";
import { ConfigError } from "../../../base/errors.ts";
import type { RowSink, SourceRow } from "../readings/source.ts";

const HELD_ROWS_MAX = 200_000;

/** A row whose local time occurs twice as daylight saving time ends: at `row.timeMs` and at `laterMs`. */
interface HeldRow {
  readonly row: SourceRow;
  readonly laterMs: number;
}

/** Passes rows on to a sink. Those of a repeated hour are held until the order of the file is known. */
export class RepeatedHours {
  readonly #sink: RowSink;
  readonly #previousMs = new Map<string, number>();
  /** For each sensor, the rows of each repeated hour in the order of the file. */
  readonly #held = new Map<string, HeldRow[][]>();
  #heldRows = 0;
  #forwardSteps = 0;
  #backwardSteps = 0;

  constructor(sink: RowSink) {
    this.#sink = sink;
  }

  /** Adds a row. `laterMs` is its other possible time, if it has one. */
  add(sensor: string, row: SourceRow, laterMs: number | undefined): void {
    const previousMs = this.#previousMs.get(sensor) ?? row.timeMs;
    this.#previousMs.set(sensor, row.timeMs);
    if (row.timeMs > previousMs) this.#forwardSteps += 1;
    if (row.timeMs < previousMs) this.#backwardSteps += 1;
    if (laterMs === undefined) this.#sink.add(row);
    else this.#hold(sensor, { row, laterMs });
  }

  finish(): void {
    const isNewestFirst = this.#backwardSteps > this.#forwardSteps;
    const steps = [this.#forwardSteps, this.#backwardSteps];
    const isOrdered = Math.max(...steps) >= 2 * Math.min(...steps);
    const assumed: number[] = [];
    for (const hour of [...this.#held.values()].flat()) {
      if (isNewestFirst) hour.reverse();
      const isLater = isOrdered ? laterOccurrences(hour.map(({ row }) => row.timeMs)) : undefined;
      const occursOnce = isLater?.includes(true) === false;
      for (const [at, { row, laterMs }] of hour.entries()) {
        if (occursOnce) assumed.push(row.line);
        if (isLater !== undefined) this.#sink.add(isLater[at] ? { ...row, timeMs: laterMs } : row);
        else
          this.#sink.reject(
            row.line,
            "this time occurs twice as the clocks go back, and the order of the rows does not tell which is meant; add its UTC offset",
          );
      }
    }
    if (assumed.length > 0)
      this.#sink.describe(
        `read as summer time: ${formatCount(assumed.length, "row")}, such as line ${assumed[0]}, in an hour that the clocks repeat but the file has once`,
      );
  }

  #hold(sensor: string, held: HeldRow): void {
    this.#heldRows += 1;
    if (this.#heldRows > HELD_ROWS_MAX)
      throw new ConfigError(
        `more than ${HELD_ROWS_MAX} rows are in hours that the clocks repeat; import fewer sensors at a time with --where`,
      );
    const hours = this.#held.getOrInsert(sensor, []);
    const hour = hours.find(([first = held]) => Math.abs(first.laterMs - held.laterMs) < DAY_MS);
    if (hour === undefined) hours.push([held]);
    else hour.push(held);
  }
}

/**
 * Takes the times of a repeated hour, oldest row first, and returns for each whether it is after the clocks
 * went back. Returns `undefined` if the order does not tell.
 */
function laterOccurrences(times: readonly number[]): boolean[] | undefined {
  const [jump, otherJump] = times.flatMap((time, at) => (time < (times[at - 1] ?? time) ? [at] : []));
  if (otherJump !== undefined) return undefined;
  if (jump !== undefined) return times.map((_, at) => at >= jump);
  // An hourly file, or one that is sorted by local time, has each time twice in succession.
  const repeats = times.map((time, at) => time === times[at - 1]);
  const isPaired = times.length % 2 === 0 && repeats.every((isRepeat, at) => isRepeat === (at % 2 === 1));
  return isPaired || !repeats.includes(true) ? repeats : undefined;
}
