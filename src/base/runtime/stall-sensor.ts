/**
 * Detects event loop stalls by measuring how late a timer fires. Each stall is counted, and logged with its
 * cause and the job that was running. The module also provides event loop delay statistics, and estimates how
 * long a stall kept requests waiting in their sockets.
 */
import { createHistogram } from "node:perf_hooks";
import { takeNotes } from "../../../common/job-notes.ts";
import type { Cancel, Clock } from "./clock.ts";
import type { Logger } from "./logger.ts";
import type { EventLoopDelays, Metrics } from "./metrics.ts";
import type { ThreadMeter, ThreadTimes } from "./thread-times.ts";

const STALL_MS_MIN = 100;
/**
 * The sampling interval while the event loop is busy. A stall may be up to one interval longer than measured.
 */
const BUSY_PERIOD_MS = 20;
/**
 * The interval of the timer that detects event loop stalls, while the node is idle. At this interval, short
 * stalls go unnoticed. That is accepted because a faster timer would use more CPU than everything else on an
 * idle node.
 */
const IDLE_PERIOD_MS = 1_000;
const BUSY_RATIO = 0.1;
/**
 * Used to estimate how long a request sat unread in its socket while the event loop was blocked. Stalls
 * shorter than this one second are ignored.
 *
 * After a longer stall, the node is given another second to read all its sockets. Any request read in that
 * time is assumed to have waited since the stall began.
 */
const UNREAD_MS = 1_000;
/**
 * The rate limit on log lines about stalls, so that constant stalls cannot flood the log. The metrics still
 * count every stall.
 */
const LINES_PER_MINUTE_MAX = 20;

const CAUSES = {
  work: "the node's own work held up its clients",
  collection: "a garbage collection held up the node's clients",
  processor:
    "the node had to wait for a processor; other programs use them, or its container's CPU limit is too low",
  suspended:
    "the node stood still without using a processor; it was paused, or waited for swap or for a disk",
  disk: "a write to the log was slow; the disk is busy or throttled",
} as const;
type Cause = keyof typeof CAUSES;

/** How long `recentStalls` remembers a stall of the event loop. */
const RECENT_MS = 60_000;
/**
 * A process is overloaded if its recent stalls number at least `count` and last `totalMs` together. The count
 * excludes one long pause, such as a laptop's sleep.
 */
const OVERLOAD = { count: 5, totalMs: 10_000 };

export interface Stall {
  readonly cause: Cause;
  readonly ms: number;
  /** The monotonic time at which the stall ended. */
  readonly endMs: number;
}

interface ThreadSample extends ThreadTimes {
  readonly collectingMs: number;
}

/**
 * The tools for finding the cause of an event loop stall, and for reporting it in the log and the metrics.
 * Simulated tests run without them.
 */
export interface StallReports {
  readonly meter: () => ThreadMeter;
  readonly logger: Pick<Logger, "info">;
  readonly metrics: Pick<Metrics, "totals" | "loopDelays">;
}

export class StallSensor {
  readonly #clock: Clock;
  readonly #reports: StallReports | undefined;
  readonly #totals = new Map(Object.keys(CAUSES).map((cause) => [cause, { count: 0, seconds: 0 }]));
  /** A histogram of event loop delays in microseconds, recorded only while the loop is busy. */
  readonly #delays = createHistogram();
  #idleDelayMs = 0;
  #meter: ThreadMeter | undefined;
  #cancel: Cancel = () => undefined;
  #dueMs = Number.POSITIVE_INFINITY;
  #last: ThreadSample = { runningMs: 0, waitingMs: 0, collectingMs: 0 };
  #periodMs = IDLE_PERIOD_MS;
  #second = { atMs: 0, activeMs: 0 };
  #minute = { atMs: 0, lines: 0 };
  /** The monotonic time at which each background job was last seen running. */
  readonly #jobs = new Map<string, number>();
  #recent: Stall[] = [];
  /** The end of the last stall of the event loop. */
  #stalledUntilMs = Number.NEGATIVE_INFINITY;
  /**
   * The latest long event loop stall, or `null` if there was none recently. `sinceMs` is when it began, and
   * `untilMs` is one second after it ended.
   *
   * No sockets are read during a stall. A request that is read before `untilMs` is therefore assumed to have
   * waited in its socket since `sinceMs`.
   */
  #unread: { readonly sinceMs: number; readonly untilMs: number } | null = null;

  constructor(clock: Clock, reports?: StallReports) {
    this.#clock = clock;
    this.#reports = reports;
    const by = (figure: "count" | "seconds") => (): [string, number][] =>
      Array.from(this.#totals, ([cause, total]) => [cause, total[figure]]);
    reports?.metrics.totals(
      "stalls",
      "Event loop or disk stalls of 100 ms or more, by cause",
      "cause",
      by("count"),
    );
    reports?.metrics.totals(
      "stall_seconds",
      "Time spent in event loop or disk stalls, by cause",
      "cause",
      by("seconds"),
    );
    reports?.metrics.loopDelays(() => this.#takeDelays());
  }

  start(): void {
    this.#meter = this.#reports?.meter();
    this.#second = { atMs: this.#clock.monotonicMs(), activeMs: this.#meter?.activeMs() ?? 0 };
    takeNotes();
    this.#wait();
  }

  stop(): void {
    this.#cancel();
    this.#dueMs = Number.POSITIVE_INFINITY;
    this.#meter?.close();
    this.#meter = undefined;
  }

  /**
   * Returns how long an event loop stall may have kept a newly read request waiting in its socket. It is 0
   * unless a long stall has just ended. Stalls are detected with a periodic timer, so the result may be too
   * low by one timer interval.
   */
  unreadMs(): number {
    const nowMs = this.#clock.monotonicMs();
    if (this.#unread !== null) return nowMs - this.#unread.sinceMs;
    return nowMs - this.#dueMs > UNREAD_MS ? nowMs - this.#dueMs : 0;
  }

  /** Returns the event loop's stalls of the last minute. Unlike a scrape, this resets nothing. */
  recentStalls(): readonly Stall[] {
    const sinceMs = this.#clock.monotonicMs() - RECENT_MS;
    return this.#recent.filter(({ endMs }) => endMs > sinceMs);
  }

  /** Returns the total length of the last minute's stalls if the process is overloaded, and otherwise `null`. */
  overloadMs(): number | null {
    const stalls = this.recentStalls();
    const totalMs = stalls.reduce((sum, { ms }) => sum + ms, 0);
    return stalls.length >= OVERLOAD.count && totalMs >= OVERLOAD.totalMs ? totalMs : null;
  }

  /** Records the duration of a durable append to the Raft log, and reports a disk stall if it was slow. */
  appended(seconds: number): void {
    const ms = 1_000 * seconds;
    if (ms < STALL_MS_MIN || this.#meter === undefined) return;
    const nowMs = this.#clock.monotonicMs();
    // A Raft log write took `ms`, but the cause may be a blocked event loop instead of a slow disk. Assume so
    // if the periodic timer that should have fired at `#dueMs` is overdue by more than half of that time.
    const isLoopLate = nowMs - this.#dueMs > ms / 2;
    if (!isLoopLate && this.#stalledUntilMs < nowMs - ms / 2) this.#report("disk", ms, {});
  }

  #wait(): void {
    const meter = this.#meter;
    if (meter !== undefined) this.#last = { ...meter.times(), collectingMs: meter.collectingMs() };
    this.#dueMs = this.#clock.monotonicMs() + this.#periodMs;
    this.#cancel = this.#clock.after(this.#periodMs, this.#measure);
  }

  readonly #measure = (): void => {
    const meter = this.#meter;
    const nowMs = this.#clock.monotonicMs();
    const lateMs = nowMs - this.#dueMs;
    if (lateMs > UNREAD_MS) this.#unread = { sinceMs: this.#dueMs, untilMs: nowMs + UNREAD_MS };
    else if (nowMs >= (this.#unread?.untilMs ?? 0)) this.#unread = null;
    if (this.#periodMs === IDLE_PERIOD_MS) this.#idleDelayMs = Math.max(this.#idleDelayMs, lateMs);
    else this.#delays.record(Math.max(1, Math.round(1_000 * lateMs)));
    if (meter === undefined) this.#wait();
    else if (lateMs < STALL_MS_MIN) this.#scheduleNextSample(meter);
    // The event loop has stalled. Wait until the end of this turn before looking for the cause, because Node
    // reports garbage collections only then.
    else this.#cancel = this.#clock.soon(() => this.#stalled(meter));
  };

  #stalled(meter: ThreadMeter): void {
    const last = this.#last;
    const times = meter.times();
    const runningMs = times.runningMs - last.runningMs;
    const waitingMs = times.waitingMs - last.waitingMs;
    const collectingMs = meter.collectingMs() - last.collectingMs;
    this.#stalledUntilMs = this.#clock.monotonicMs();
    const ms = this.#stalledUntilMs - this.#dueMs;
    // Work out how much of the stall (`ms`) was garbage collection. Node's figure, `collectingMs`, can
    // include time spent waiting for a CPU. That wait is reported separately as `waitingMs`, so cap the
    // figure to avoid counting it twice.
    const collectedMs = Math.min(collectingMs, Math.max(runningMs, ms - waitingMs));
    const parts: [Cause, number][] = [
      ["work", runningMs - collectedMs],
      ["collection", collectedMs],
      ["processor", waitingMs],
      ["suspended", ms - Math.max(runningMs, collectedMs) - waitingMs],
    ];
    const [cause] = parts.reduce((largest, part) => (part[1] > largest[1] ? part : largest));
    this.#recent = [...this.recentStalls(), { cause, ms, endMs: this.#stalledUntilMs }];
    this.#report(cause, ms, { runningMs, collectingMs, waitingMs });
    this.#scheduleNextSample(meter);
  }

  #scheduleNextSample(meter: ThreadMeter): void {
    const atMs = this.#clock.monotonicMs();
    this.#readNotes(atMs);
    if (atMs - this.#second.atMs >= IDLE_PERIOD_MS / 2) {
      const activeMs = meter.activeMs();
      const isBusy = activeMs - this.#second.activeMs >= BUSY_RATIO * (atMs - this.#second.atMs);
      this.#periodMs = isBusy ? BUSY_PERIOD_MS : IDLE_PERIOD_MS;
      this.#second = { atMs, activeMs };
    }
    this.#wait();
  }

  /**
   * Updates the time at which each background job was last seen running, to help explain event loop stalls.
   * Returns the job that blocked the thread longest since the previous call, and for how long.
   */
  #readNotes(nowMs: number): { readonly job: string; readonly ms: number } {
    const { jobs, longest } = takeNotes();
    for (const job of jobs) this.#jobs.set(job, nowMs);
    return longest;
  }

  #report(cause: Cause, ms: number, times: Readonly<Record<string, number>>): void {
    const total = this.#totals.get(cause) ?? { count: 0, seconds: 0 };
    total.count += 1;
    total.seconds += ms / 1_000;
    const nowMs = this.#clock.monotonicMs();
    const longest = this.#readNotes(nowMs);
    if (nowMs - this.#minute.atMs >= 60_000) this.#minute = { atMs: nowMs, lines: 0 };
    this.#minute.lines += 1;
    if (this.#minute.lines > LINES_PER_MINUTE_MAX) return;
    const during = [...this.#jobs].filter(([, atMs]) => atMs > nowMs - ms).map(([job]) => job);
    const rounded = Object.entries({ ms, ...times }).map(([name, value]) => [name, Math.round(value)]);
    const job = cause === "work" && longest.ms > ms / 2 ? longest.job : undefined;
    const facts = { cause, ...Object.fromEntries(rounded), job, during };
    this.#reports?.logger.info(facts, `stall: ${CAUSES[cause]}`);
  }

  /**
   * Returns the event loop delay statistics and resets them. Delays measured while the node is idle count
   * only towards the maximum. An idle node takes so few samples that a single stall would otherwise become
   * the 99th percentile.
   */
  #takeDelays(): EventLoopDelays {
    const delays = this.#delays;
    const seconds = (microseconds: number): number => (delays.count === 0 ? 0 : microseconds / 1e6);
    const taken = {
      min: seconds(delays.min),
      max: Math.max(seconds(delays.max), this.#idleDelayMs / 1_000),
      mean: seconds(delays.mean),
      stddev: seconds(delays.stddev),
      p50: seconds(delays.percentile(50)),
      p90: seconds(delays.percentile(90)),
      p99: seconds(delays.percentile(99)),
    };
    delays.reset();
    this.#idleDelayMs = 0;
    return taken;
  }
}
