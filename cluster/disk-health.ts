/**
 * Measures a member's writes to its Raft log, to tell a slow or hung disk from a healthy one.
 *
 * A busy event loop or a suspended process also delays a write's completion. So a write is measured by the
 * timer ticks that pass while it is pending, because a process that is not running misses its ticks.
 */
import type { Ticker } from "./base/types.ts";

/** A write that takes longer than this is slow. */
export const SLOW_WRITE_MS = 100;
/** The disk is hung once a write has been pending for this long. Publishes time out after the same time. */
const HUNG_MS = 10_000;
/** The disk is slow if at least `count` of the writes within `windowMs`, and `ratio` of them, were slow. */
const SLOW = { windowMs: 30_000, count: 3, ratio: 0.01 };
/** The number of latest writes whose median is the disk's typical write time. */
const TYPICAL_WRITES = 9;

export interface DiskCondition {
  /** How long the current write has been pending if the disk is hung, and otherwise `null`. */
  readonly hungMs: number | null;
  /** The average duration of the recent slow writes if the disk is slow, and otherwise `null`. */
  readonly slowMs: number | null;
  /** The median duration of the latest writes, or `null` until there have been enough of them. */
  readonly typicalMs: number | null;
}

type Warn = (facts: object, text: string) => void;

interface SlowWrite {
  readonly atMs: number;
  readonly durationMs: number;
  /** The number of writes that came before this one. */
  readonly sequence: number;
}

export class DiskHealth {
  readonly #ticker: Pick<Ticker, "every" | "monotonicMs">;
  readonly #tickMs: number;
  readonly #onWarning: Warn;
  /** The durations of the latest writes, as a ring buffer. */
  readonly #latestMs: number[] = [];
  #slowWrites: SlowWrite[] = [];
  #writes = 0;
  #pending: { readonly begunMs: number; readonly cancelTicks: () => void } | null = null;
  #ticks = 0;
  /** The times of the first and the last write of the current period in which the typical write is slow. */
  #slowPeriod: { readonly fromMs: number; readonly toMs: number } | null = null;

  /** `onWarning` is called when the disk hangs, and when it continues. */
  constructor(ticker: Pick<Ticker, "every" | "monotonicMs">, tickMs: number, onWarning: Warn) {
    this.#onWarning = onWarning;
    this.#ticker = ticker;
    this.#tickMs = tickMs;
  }

  /** Notes that a write begins. The log makes one write at a time, so call `end` before the next. */
  begin(): void {
    this.#ticks = 0;
    const cancelTicks = this.#ticker.every(this.#tickMs, this.#tick);
    this.#pending = { begunMs: this.#ticker.monotonicMs(), cancelTicks };
  }

  end(): void {
    const atMs = this.#ticker.monotonicMs();
    const durationMs = this.#pendingMs(atMs);
    this.#pending?.cancelTicks();
    this.#pending = null;
    if (durationMs >= HUNG_MS)
      this.#onWarning({ ms: Math.round(durationMs) }, "the disk has completed the write on which it hung");
    const isSlow = durationMs > SLOW_WRITE_MS;
    if (isSlow)
      this.#slowWrites = [...this.#recentSlowWrites(atMs), { atMs, durationMs, sequence: this.#writes }];
    this.#latestMs[this.#writes % TYPICAL_WRITES] = durationMs;
    this.#writes += 1;
    // A fast write cannot begin a slow period, so a healthy disk never pays for computing the median.
    if (!isSlow && this.#slowPeriod === null) return;
    const isTypical = (this.#typicalMs() ?? 0) > SLOW_WRITE_MS;
    this.#slowPeriod = isTypical ? { fromMs: this.#slowPeriod?.fromMs ?? atMs, toMs: atMs } : null;
  }

  /** For how long most writes have been slow, up to the last one. It is 0 if most writes are fast. */
  get slowForMs(): number {
    return this.#slowPeriod === null ? 0 : this.#slowPeriod.toMs - this.#slowPeriod.fromMs;
  }

  /**
   * How long a write is known to take at present: the age of the pending write, or the shorter of the last two if both
   * were slow and recent. Unlike the median, it follows a slowdown from its first write.
   */
  get currentMs(): number {
    const nowMs = this.#ticker.monotonicMs();
    const [before, last] = this.#slowWrites.slice(-2);
    const isSustained =
      last !== undefined && before?.sequence === this.#writes - 2 && nowMs - last.atMs < SLOW.windowMs;
    return Math.max(this.#pendingMs(nowMs), isSustained ? Math.min(before.durationMs, last.durationMs) : 0);
  }

  condition(): DiskCondition {
    const nowMs = this.#ticker.monotonicMs();
    const pendingMs = this.#pendingMs(nowMs);
    const slow = this.#recentSlowWrites(nowMs);
    const writes = this.#writes - (slow[0]?.sequence ?? 0);
    const isSlow = slow.length >= Math.max(SLOW.count, SLOW.ratio * writes);
    return {
      hungMs: pendingMs >= HUNG_MS ? pendingMs : null,
      slowMs: isSlow ? slow.reduce((sum, { durationMs }) => sum + durationMs, 0) / slow.length : null,
      typicalMs: this.#typicalMs(),
    };
  }

  readonly #tick = (): void => {
    this.#ticks += 1;
    if (this.#ticks === Math.ceil(HUNG_MS / this.#tickMs))
      this.#onWarning(
        { ms: HUNG_MS },
        "the disk hangs: a write to the log does not complete; check the disk and the kernel's log",
      );
  };

  #pendingMs(nowMs: number): number {
    if (this.#pending === null) return 0;
    return Math.min(nowMs - this.#pending.begunMs, Math.max(1, this.#ticks) * this.#tickMs);
  }

  #recentSlowWrites(nowMs: number): readonly SlowWrite[] {
    return this.#slowWrites.filter(({ atMs }) => nowMs - atMs < SLOW.windowMs);
  }

  #typicalMs(): number | null {
    if (this.#writes < TYPICAL_WRITES) return null;
    return this.#latestMs.toSorted((one, other) => one - other)[Math.floor(TYPICAL_WRITES / 2)] ?? null;
  }
}
