/**
 * Maintains log time, the cluster-wide clock in which all durations are measured.
 *
 * 1. Log time advances with the leader's monotonic clock. The leader writes it into every entry.
 * 2. Followers and edges copy it from the leader. Their copies never change a leader's time.
 * 3. A new leader continues from its own copy, if it received that from the previous leader.
 * 4. Otherwise, and after a system suspend, the leader timestamps nothing until it has polled the voters'
 *    wall clocks. Log time then jumps over the downtime that a majority confirms. There is no other jump, and
 *    no slewing.
 * 5. Downtime that is possible but unconfirmed is called the lag. Entries carry it, and later jumps exclude
 *    it.
 * 6. The date is log time plus an offset, which the leader corrects to match a majority's wall clocks.
 * 7. A correction changes no duration, unless it reveals downtime that the clocks missed at startup. That
 *    downtime counts against durations that began before the shutdown
 *    (state-machine/stream/missed-downtime.ts).
 */

import type { ClockPoll, LeaderTime, LogTime, TermTime, TimeBounds } from "../../common/log-time.js";
import type { Scheduler } from "../../common/scheduler.js";
import type { Cancel, Clock } from "../base/runtime/clock.js";
import { MAJORITY_TIME_SINCE } from "../state-machine/cluster-version.js";
import { UNDO_JUMP_RATIO } from "../state-machine/stream/calendar.js";
import type { CorrectDatesCommand, CountDowntimeCommand } from "../state-machine/stream/commands.js";

interface AppliedState extends LogTime {
  readonly clusterVersion: number;
  readonly delays: { readonly nextNumber: number };
}

export interface LogClockOptions {
  /** The node's system clock. */
  readonly clock: Clock;
  /**
   * Returns the milliseconds since the system booted, including time suspended. The resolution may be coarse.
   */
  readonly uptimeMs: () => number;
  /** Returns the state as of the last entry that this node applied. Its time is 0 before the first entry. */
  readonly applied: () => AppliedState;
  readonly isReadyLeader: () => boolean;
  /** Returns whether the cluster version supports correcting the offset between log time and the date. */
  readonly hasCalendar: () => boolean;
  /**
   * Returns how far the last correction set the date back, or 0 once the date has caught up (see
   * `Calendar.setBackMs`).
   */
  readonly setBackMs: () => number;
  /** Called when the wall clock jumps. `jumpMs` is positive for a jump forward. */
  readonly onJump: (jumpMs: number) => void;
}

/** The log time and the bounds on the true date that a member sends to its edges. */
export interface ClockReport extends LogTime, TimeBounds {
  /**
   * A lower bound on when the report was created, on the edge's monotonic clock. Release 1.0.0 does not send
   * it.
   */
  readonly notBeforeMs?: number;
}

/** Describes the cluster outage after which this leader resumed log time. */
interface ClusterOutage extends Omit<CountDowntimeCommand, "kind" | "lengthMs"> {
  /**
   * The largest offset between the date and log time that is consistent with the state before the outage. Any
   * excess is missed downtime.
   */
  readonly offsetMs: number;
  readonly resumedMs: number;
}

/** The tolerance within which two clocks are considered to agree. */
const SLACK_MS = 1_000;
/** Time differences below this are treated as measurement error. */
const PRECISION_MS = 40;
/**
 * How often the node compares its wall clock, monotonic clock and uptime, to detect clock jumps and system
 * suspends.
 */
const CHECK_PERIOD_MS = 1_000;
/**
 * A date correction counts as missed downtime if it is at least `msMin`, and happens within `withinMs` of the
 * cluster's restart.
 */
const MISSED_DOWNTIME = { msMin: 60_000, withinMs: 3_600_000 } as const;
/**
 * The earliest plausible date, the start of 2025. An earlier reading comes from a clock that was never set.
 */
const PLAUSIBLE_MS = 1_735_689_600_000;

export class LogClock implements Clock {
  /** Called when `needsPoll` is set. It must not read this clock. */
  onNeedsPoll: (() => void) | null = null;
  readonly #options: LogClockOptions;
  /** The log time at the monotonic time `#monotonicMs`. It is 0 until an entry has been applied. */
  #timeMs = 0;
  #monotonicMs: number;
  /**
   * The Raft term in which the log time was last confirmed (see `TermTime`), or `null` until the clock is
   * set.
   */
  #term: number | null = null;
  #needsPoll = true;
  /**
   * How long the system has been suspended since log time was last confirmed, according to its own clocks.
   */
  #suspendedMs = 0;
  /** The time of the last applied entry, and the monotonic time at which it was applied. */
  #entryMs = 0;
  #entrySeenMs = 0;
  /**
   * The offset from log time to the date, plus the unconfirmed downtime (lag). A date correction leaves this
   * sum unchanged. It is `null` if there is no lag.
   */
  #offsetMaxMs: number | null = null;
  /**
   * The bounds on the true date, stored as offsets from the monotonic clock, so that they stay usable after
   * the quorum is lost.
   */
  #wallOffsets: TimeBounds | null = null;
  #isAlone = false;
  #stop: ClusterOutage | null = null;
  #lookedWallMs: number;
  #lookedUptimeMs: number;
  #lookedMonotonicMs: number;

  constructor(options: LogClockOptions) {
    this.#options = options;
    const { clock, uptimeMs } = options;
    this.#monotonicMs = clock.monotonicMs();
    this.#lookedMonotonicMs = this.#monotonicMs;
    this.#lookedWallMs = clock.nowMs();
    this.#lookedUptimeMs = uptimeMs();
    this.#advance();
  }

  /**
   * Returns the current log time, which is never before the last applied entry's time. Before the first
   * entry, it returns the wall clock time.
   */
  nowMs(): number {
    this.#advance();
    return Math.floor(this.#timeMs === 0 ? this.#options.clock.nowMs() : this.#timeMs);
  }

  monotonicMs(): number {
    return this.#options.clock.monotonicMs();
  }

  after(delayMs: number, task: () => void): Cancel {
    return this.#options.clock.after(delayMs, task);
  }

  every(periodMs: number, task: () => void): Cancel {
    return this.#options.clock.every(periodMs, task);
  }

  soon(task: () => void): Cancel {
    return this.#options.clock.soon(task);
  }

  get scheduler(): Scheduler {
    return this.#options.clock.scheduler;
  }

  /**
   * Whether the clock has been synchronized since startup. Until then, the node knows only the time of an old
   * entry.
   */
  get isSet(): boolean {
    return this.#term !== null;
  }

  /**
   * Whether the voters' clocks must be polled to confirm the time, as after startup, an election or a jump of
   * this node's clocks.
   */
  get needsPoll(): boolean {
    return this.#needsPoll;
  }

  /** How far this node's wall clock is ahead of the cluster's date, in milliseconds. */
  get wallOffsetMs(): number {
    return this.#options.clock.nowMs() - this.nowMs() - this.#offsetMs;
  }

  /**
   * Returns the timestamp for a new log entry, or `null` while the time is unconfirmed after startup or a
   * system suspend.
   */
  logTime(): TermTime | null {
    const timeMs = this.nowMs();
    // Check for a system suspend now. A duration that started between a suspend and the next periodic check
    // would expire early.
    if (this.#wallGainMs() > SLACK_MS) this.#checkClocks();
    if (this.#term === null || this.#suspendedMs > 0) return null;
    return { timeMs, lagMs: this.#lagMs, offsetMs: this.#offsetMs, term: this.#term };
  }

  /**
   * Returns the date according to the voters' wall clocks, for timestamps exchanged with other systems, such
   * as a token's expiry. It follows corrections of those clocks even without a leader.
   */
  calendarMs(): number {
    const ownMs = this.#options.clock.nowMs();
    if (this.#isAlone || !this.isSet) return ownMs;
    const dateMs = this.nowMs() + this.#offsetMs;
    const { earliestMs, latestMs } = this.#dates();
    const agreedMs = Math.min(Math.max(dateMs, earliestMs), latestMs);
    return Math.abs(ownMs - agreedMs) <= SLACK_MS ? ownMs : Math.floor(agreedMs);
  }

  /**
   * Adjusts this node's log time by the smallest amount that makes it consistent with the leader's. Returns
   * whether the adjustment exceeded the measurement error.
   */
  heard({ timeMs, ageMs, term, lagMs, offsetMs = 0 }: LeaderTime): boolean {
    this.#advance();
    const beforeMs = this.#timeMs;
    // Allow one extra millisecond, because the leader rounds its time down.
    this.#confirm(Math.min(Math.max(beforeMs, timeMs), timeMs + ageMs + 1), term);
    this.#offsetMaxMs = lagMs > 0 ? offsetMs + lagMs : null;
    this.#stop = null;
    return Math.abs(this.#timeMs - beforeMs) > PRECISION_MS;
  }

  /**
   * Applies the result of polling the voters' wall clocks. Returns how far log time jumped, which is 0 unless
   * this node is the leader.
   */
  polled(poll: ClockPoll): number {
    const hasTime = (this.logTime()?.term ?? -1) >= poll.term;
    const beforeMs = this.#timeMs;
    this.#wallOffsets = shifted(poll, -this.#monotonicMs);
    this.#isAlone = poll.isAlone;
    if (!this.#options.isReadyLeader()) return 0;
    if (!hasTime) this.resume(poll);
    // A new leader's copy of log time is behind by the network delay. Record that as lag, so that the error
    // does not accumulate over many elections.
    else if (this.#needsPoll) this.#offsetMaxMs ??= poll.earliestMs - this.#timeMs;
    this.#needsPoll = false;
    const lagMs = Math.min(this.#lagMs, poll.latestMs - this.#timeMs - this.#offsetMs);
    this.#offsetMaxMs = lagMs > PRECISION_MS ? this.#offsetMs + lagMs : null;
    return beforeMs === 0 ? 0 : this.#timeMs - beforeMs;
  }

  /**
   * Sets a leader's log time from the voters' wall clocks, jumping over the downtime. If log clocks kept
   * running meanwhile, they can shorten the jump but never lengthen it.
   */
  resume({ earliestMs, latestMs, runningMs = null, term = 0 }: TimeBounds & Partial<ClockPoll>): void {
    this.#advance();
    const { timeMs: stoppedMs, lagMs, delays } = this.#options.applied();
    const offsetMs = this.#offsetMs + lagMs;
    const leastMs = Math.min(this.#timeMs, stoppedMs + this.#monotonicMs - this.#entrySeenMs);
    const continuedMs = this.isSet ? this.#timeMs + this.#suspendedMs : runningMs;
    const confirmedMs = Math.min(earliestMs - offsetMs, continuedMs ?? Number.POSITIVE_INFINITY);
    // If wall clocks that had been set back were corrected during the outage, the downtime cannot be
    // measured.
    const backMs = continuedMs === null ? this.#options.setBackMs() : 0;
    const isCorrected = backMs > 0 && confirmedMs - leastMs >= UNDO_JUMP_RATIO * backMs - 2 * SLACK_MS;
    this.#confirm(Math.max(stoppedMs + 1, leastMs, isCorrected ? 0 : confirmedMs), term);
    this.#offsetMaxMs = latestMs - this.#timeMs;
    const wasDown = continuedMs === null && stoppedMs >= PLAUSIBLE_MS - offsetMs && backMs === 0;
    this.#stop = wasDown
      ? { stoppedMs, nextDelay: delays.nextNumber, offsetMs, resumedMs: this.#timeMs }
      : null;
  }

  /**
   * Returns the command that corrects the cluster's date to match a fresh poll of the voters' clocks, or
   * `null` if none is needed.
   */
  correction({ earliestMs, latestMs, ageMs }: ClockPoll): CorrectDatesCommand | null {
    if (!this.#options.isReadyLeader() || !this.#options.hasCalendar()) return null;
    const dateMs = this.nowMs() + this.#offsetMs;
    const isBehind = earliestMs - dateMs > (this.#lagMs > 0 ? PRECISION_MS : SLACK_MS);
    // Do not move a plausible date back to match wall clocks that were never set.
    const isUnset = latestMs < PLAUSIBLE_MS && dateMs >= PLAUSIBLE_MS;
    const isAhead = dateMs - latestMs > SLACK_MS + ageMs && !isUnset;
    if (!isBehind && !isAhead) return null;
    const offsetMs = this.#offsetMs + Math.round((isBehind ? earliestMs : latestMs) - dateMs);
    return { kind: "correct-dates", offsetMs };
  }

  /**
   * Returns a command that accounts for downtime revealed by a date correction, as when NTP sets the clock
   * after boot. Returns `null` if there is none.
   */
  missedDowntime({ offsetMs }: CorrectDatesCommand): CountDowntimeCommand | null {
    if (this.#stop === null || this.#options.applied().clusterVersion < MAJORITY_TIME_SINCE) return null;
    const { stoppedMs, nextDelay, resumedMs } = this.#stop;
    const lengthMs = offsetMs - this.#stop.offsetMs;
    const counts = lengthMs >= MISSED_DOWNTIME.msMin && this.#timeMs - resumedMs <= MISSED_DOWNTIME.withinMs;
    return counts ? { kind: "count-downtime", stoppedMs, lengthMs, nextDelay } : null;
  }

  leaderChanged(): void {
    this.#requestPoll();
  }

  report(): ClockReport | null {
    const time = this.logTime();
    return time && { ...time, ...this.#dates() };
  }

  /**
   * Synchronizes an edge's clock with a report from its member. The term is irrelevant, because an edge is
   * never the leader.
   */
  follow(report: ClockReport): void {
    const { notBeforeMs } = report;
    const ageMs = notBeforeMs === undefined ? SLACK_MS : Math.max(0, this.monotonicMs() - notBeforeMs);
    this.heard({ ...report, ageMs, term: 0 });
    this.#wallOffsets = shifted(report, this.#timeMs - report.timeMs - this.#monotonicMs);
  }

  get #offsetMs(): number {
    return this.#options.applied().offsetMs ?? 0;
  }

  get #lagMs(): number {
    return this.#offsetMaxMs === null ? 0 : Math.max(0, Math.floor(this.#offsetMaxMs - this.#offsetMs));
  }

  /**
   * Returns the bounds on the true date. Until a majority of voters has responded, they are derived from log
   * time.
   */
  #dates(): TimeBounds {
    if (this.#wallOffsets !== null) return shifted(this.#wallOffsets, this.#monotonicMs);
    return shifted({ earliestMs: 0, latestMs: this.#lagMs }, this.#timeMs + this.#offsetMs);
  }

  #confirm(timeMs: number, term: number): void {
    this.#timeMs = timeMs;
    this.#term = term;
    this.#suspendedMs = 0;
    this.#needsPoll = false;
  }

  #requestPoll(): void {
    this.#needsPoll = true;
    this.onNeedsPoll?.();
  }

  #advance(): void {
    const monotonicMs = this.monotonicMs();
    const entryMs = this.#options.applied().timeMs;
    if (this.#timeMs > 0) this.#timeMs += monotonicMs - this.#monotonicMs;
    this.#timeMs = Math.max(this.#timeMs, entryMs);
    this.#monotonicMs = monotonicMs;
    if (entryMs !== this.#entryMs) this.#entrySeenMs = monotonicMs;
    this.#entryMs = entryMs;
    if (monotonicMs - this.#lookedMonotonicMs >= CHECK_PERIOD_MS) this.#checkClocks();
  }

  /**
   * Returns how much further the wall clock has advanced than the monotonic clock since the last
   * `#checkClocks`.
   */
  #wallGainMs(): number {
    return this.#options.clock.nowMs() - this.#lookedWallMs - (this.#monotonicMs - this.#lookedMonotonicMs);
  }

  /**
   * Detects wall clock jumps and system suspends. After a suspend, both the wall clock and the uptime have
   * advanced further than the monotonic clock.
   */
  #checkClocks(): void {
    const { clock, uptimeMs, onJump } = this.#options;
    const upMs = uptimeMs();
    const wallGainMs = this.#wallGainMs();
    const uptimeGainMs = upMs - this.#lookedUptimeMs - (this.#monotonicMs - this.#lookedMonotonicMs);
    this.#lookedMonotonicMs = this.#monotonicMs;
    this.#lookedWallMs = clock.nowMs();
    this.#lookedUptimeMs = upMs;
    if (Math.abs(wallGainMs) <= SLACK_MS) return;
    const commonMs = Math.min(wallGainMs, uptimeGainMs);
    const suspendedMs = commonMs > SLACK_MS ? commonMs : 0;
    this.#suspendedMs += suspendedMs;
    if (Math.abs(wallGainMs - suspendedMs) > SLACK_MS) onJump(Math.round(wallGainMs - suspendedMs));
    this.#requestPoll();
  }
}

function shifted({ earliestMs, latestMs }: TimeBounds, byMs: number): TimeBounds {
  return { earliestMs: earliestMs + byMs, latestMs: latestMs + byMs };
}
