/**
 * Decides when each increase of a counter happened. These are the rules under "When an increase counts" in
 * docs/reference/time-series.md, so change the manual with them. This module does no I/O.
 */

/** What a counter has counted between two readings, which is `to - from`. */
export interface Increase extends Readonly<Record<"fromMs" | "toMs" | "from" | "to", number>> {
  /** The value of the earlier reading. It differs from `from` after a reset or a rollover. */
  readonly previous: number;
}

/** How a counter was reported between two readings. */
export interface Interval {
  readonly fromMs: number;
  /** The time from the earlier reading to the next report, with or without a value. */
  readonly silenceMs: number;
  /** Whether a report in between said that there is no value. */
  readonly hasGap: boolean;
}

/**
 * Takes an increase that is spread evenly from `fromMs` up to `toMs`. One that counts at a single moment covers
 * one millisecond.
 */
export type AddIncrease = (increase: Increase) => void;

/**
 * The silence above which a meter may be rarely read. No device reports at this interval, so jitter does not
 * decide. Summaries depend on it, so changing it requires a new `SUMMARY_VERSION`.
 */
const LONG_SILENCE_MS = 5 * 3_600_000;
/**
 * How many increases in a row must each begin with a long silence. A device that reports only changes has such
 * silences too, but interrupts them with bursts.
 */
const STREAK_MIN = 8;
/**
 * A meter with fewer readings may not have had the time for such a streak. A query reads at least this many
 * readings beside its range, so it knows whether there are more.
 */
const FEW_READINGS = 24;

export function isLongSilence(ms: number): boolean {
  return ms > LONG_SILENCE_MS;
}

/** Returns the millisecond in which an increase counts unless it is spread or follows a reset. */
export function justBefore(fromMs: number, toMs: number): number {
  return Math.max(fromMs, toMs - 1);
}

export class CounterTiming {
  readonly #add: AddIncrease;
  /** The increases of a streak that is still too short to be spread. */
  readonly #waiting: { readonly increase: Increase; readonly hasGap: boolean }[] = [];
  #streak = 0;
  #hasShortSilence = false;

  constructor(add: AddIncrease) {
    this.#add = add;
  }

  /** Takes what a counter has counted since it was reset. */
  addAfterReset(increase: Increase): void {
    this.#addAt(increase.toMs, increase);
  }

  /** Takes the next increase in time order. It may be passed on later. */
  add(increase: Increase, { silenceMs, hasGap }: Omit<Interval, "fromMs">): void {
    if (isLongSilence(silenceMs)) {
      this.#waiting.push({ increase, hasGap });
      if (++this.#streak >= STREAK_MIN) this.#flush(true);
    } else {
      if (this.#streak > 0) this.#flush(false);
      this.#streak = 0;
      this.#hasShortSilence = true;
      this.#place(increase, hasGap);
    }
  }

  /** Passes on the remaining increases of a counter that has had this many `readings`. */
  finish(readings: number): void {
    this.#flush(readings < FEW_READINGS && !this.#hasShortSilence);
  }

  #flush(isRarelyRead: boolean): void {
    for (const { increase, hasGap } of this.#waiting.splice(0)) this.#place(increase, isRarelyRead || hasGap);
  }

  #place(increase: Increase, isSpread: boolean): void {
    const { fromMs, toMs } = increase;
    if (isSpread && fromMs < toMs) this.#add(increase);
    else this.#addAt(justBefore(fromMs, toMs), increase);
  }

  #addAt(timeMs: number, { from, to, previous }: Increase): void {
    this.#add({ fromMs: timeMs, toMs: timeMs + 1, from, to, previous });
  }
}
