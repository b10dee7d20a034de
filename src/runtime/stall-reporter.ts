/** Logs and counts each long turn of the event loop and each slow write, with its cause and the upkeep that was under way. */
import { takeUpkeep, type UpkeepKind } from "../../common/upkeep-notes.js";
import type { Cancel, Clock } from "./clock.js";
import type { Logger } from "./logger.js";
import type { Metrics } from "./metrics.js";
import type { ThreadMeter, ThreadTimes } from "./thread-times.js";

const STALL_MS_MIN = 100;
/** A stall is measured by a timer's delay, so it may have been longer by up to one period. */
const BUSY_PERIOD_MS = 20;
/** Frequent timers would cost a node at rest more than its other work. Short stalls go unseen then. */
const IDLE_PERIOD_MS = 1_000;
const BUSY_SHARE = 0.1;
/** A machine that stalls all the time must not fill the log. The metrics count every stall. */
const LINES_PER_MINUTE_MAX = 20;

const CAUSES = {
  work: "the node's own work held up its clients",
  collection: "a garbage collection held up the node's clients",
  processor:
    "the node had to wait for a processor; other programs use them, its container's CPU limit is too low, or Node needs --v8-pool-size=1 on so few cores",
  suspended:
    "the node stood still without using a processor; it was paused, or waited for swap or for a disk",
  disk: "a write to the log was slow; the disk is busy or throttled",
} as const;
type Cause = keyof typeof CAUSES;

interface Reading extends ThreadTimes {
  readonly atMs: number;
  readonly collectingMs: number;
}

export interface StallReporterOptions {
  readonly clock: Clock;
  readonly logger: Pick<Logger, "info">;
  readonly metrics: Pick<Metrics, "totals">;
}

export class StallReporter {
  readonly #options: StallReporterOptions;
  readonly #totals = new Map(Object.keys(CAUSES).map((cause) => [cause, { count: 0, seconds: 0 }]));
  /** `null` unless it has been started. */
  #meter: ThreadMeter | null = null;
  #cancel: Cancel = () => undefined;
  #last: Reading = { atMs: 0, runningMs: 0, waitingMs: 0, collectingMs: 0 };
  #periodMs = IDLE_PERIOD_MS;
  #second = { atMs: 0, activeMs: 0 };
  #minute = { atMs: 0, lines: 0 };
  /** When each kind was last seen. */
  readonly #upkeep = new Map<UpkeepKind, number>();
  /** The end of the last stall of the event loop. */
  #stalledUntilMs = Number.NEGATIVE_INFINITY;

  constructor(options: StallReporterOptions) {
    this.#options = options;
    const by = (figure: "count" | "seconds") => (): [string, number][] =>
      Array.from(this.#totals, ([cause, total]) => [cause, total[figure]]);
    options.metrics.totals("stalls", "Stalls of 100 ms or more, by cause", "cause", by("count"));
    options.metrics.totals("stall_seconds", "The time of those stalls, by cause", "cause", by("seconds"));
  }

  start(meter: ThreadMeter): void {
    this.#meter = meter;
    this.#second = { atMs: this.#options.clock.monotonicMs(), activeMs: meter.activeMs() };
    takeUpkeep();
    this.#wait(meter);
  }

  stop(): void {
    this.#cancel();
    this.#meter?.close();
    this.#meter = null;
  }

  /** Takes the time of each durable append to the log. */
  appended(seconds: number): void {
    const ms = 1_000 * seconds;
    if (ms < STALL_MS_MIN || this.#meter === null) return;
    const nowMs = this.#options.clock.monotonicMs();
    // A write also looks slow if its result had to wait for the event loop, whose timer may not have run yet.
    const isLoopLate = nowMs - this.#last.atMs - this.#periodMs > ms / 2;
    if (!isLoopLate && this.#stalledUntilMs < nowMs - ms / 2) this.#report("disk", ms, {});
  }

  #wait(meter: ThreadMeter): void {
    const { clock } = this.#options;
    this.#last = { ...meter.times(), collectingMs: meter.collectingMs(), atMs: clock.monotonicMs() };
    this.#cancel = clock.after(this.#periodMs, () => {
      const lateMs = clock.monotonicMs() - this.#last.atMs - this.#periodMs;
      if (lateMs < STALL_MS_MIN) this.#goOn(meter);
      // Node tells of the garbage collections at the end of the turn.
      else this.#cancel = clock.soon(() => this.#stalled(meter));
    });
  }

  #stalled(meter: ThreadMeter): void {
    const last = this.#last;
    const times = meter.times();
    const runningMs = times.runningMs - last.runningMs;
    const waitingMs = times.waitingMs - last.waitingMs;
    const collectingMs = meter.collectingMs() - last.collectingMs;
    this.#stalledUntilMs = this.#options.clock.monotonicMs();
    const ms = this.#stalledUntilMs - last.atMs - this.#periodMs;
    // A collection's time includes its waits for a processor.
    const collectedMs = Math.min(collectingMs, Math.max(runningMs, ms - waitingMs));
    const parts: [Cause, number][] = [
      ["work", runningMs - collectedMs],
      ["collection", collectedMs],
      ["processor", waitingMs],
      ["suspended", ms - Math.max(runningMs, collectedMs) - waitingMs],
    ];
    const [cause] = parts.reduce((largest, part) => (part[1] > largest[1] ? part : largest));
    this.#report(cause, ms, { runningMs, collectingMs, waitingMs });
    this.#goOn(meter);
  }

  #goOn(meter: ThreadMeter): void {
    const atMs = this.#noteUpkeep();
    if (atMs - this.#second.atMs >= IDLE_PERIOD_MS / 2) {
      const activeMs = meter.activeMs();
      const isBusy = activeMs - this.#second.activeMs >= BUSY_SHARE * (atMs - this.#second.atMs);
      this.#periodMs = isBusy ? BUSY_PERIOD_MS : IDLE_PERIOD_MS;
      this.#second = { atMs, activeMs };
    }
    this.#wait(meter);
  }

  /** Returns the present time. */
  #noteUpkeep(): number {
    const nowMs = this.#options.clock.monotonicMs();
    for (const kind of takeUpkeep()) this.#upkeep.set(kind, nowMs);
    return nowMs;
  }

  #report(cause: Cause, ms: number, times: Readonly<Record<string, number>>): void {
    const total = this.#totals.get(cause) ?? { count: 0, seconds: 0 };
    total.count += 1;
    total.seconds += ms / 1_000;
    const nowMs = this.#noteUpkeep();
    if (nowMs - this.#minute.atMs >= 60_000) this.#minute = { atMs: nowMs, lines: 0 };
    this.#minute.lines += 1;
    if (this.#minute.lines > LINES_PER_MINUTE_MAX) return;
    const during = [...this.#upkeep].filter(([, atMs]) => atMs > nowMs - ms).map(([kind]) => kind);
    const rounded = Object.entries({ ms, ...times }).map(([name, value]) => [name, Math.round(value)]);
    this.#options.logger.info({ cause, ...Object.fromEntries(rounded), during }, `stall: ${CAUSES[cause]}`);
  }
}
