/**
 * The log's time, in which all durations are measured.
 * 1. It advances with the leader's monotonic clock. The leader writes it into every entry.
 * 2. Followers and edges copy it from the leader. Their copies never move a leader's time.
 * 3. A new leader continues from its copy, if it has that from the previous leader.
 * 4. Otherwise, and after a suspension, it dates nothing until it has polled the voters' wall clocks.
 *    It then jumps over the downtime that a majority confirms. There is no other jump, and no slewing.
 * 5. Downtime that is possible but unconfirmed is the lag. Entries carry it, and later jumps leave it out.
 * 6. The date is the log's time plus an offset, which the leader corrects to match a majority's wall clocks.
 * 7. A correction changes no duration, unless it reveals downtime that the clocks missed at a start. That
 *    counts against the durations that began before the stop (state-machine/stream/missed-downtime.ts).
 */

import type { ClockPoll, LeaderTime, LogTime, TermTime, TimeBounds } from "../../common/log-time.js";
import type { Scheduler } from "../../common/scheduler.js";
import type { Cancel, Clock } from "../base/runtime/clock.js";
import { MAJORITY_TIME_SINCE } from "../state-machine/behaviour.js";
import { PUT_RIGHT_SHARE } from "../state-machine/stream/calendar.js";
import type { CorrectDatesCommand, CountDowntimeCommand } from "../state-machine/stream/commands.js";

interface AppliedState extends LogTime {
  readonly behaviour: number;
  readonly delays: { readonly nextNumber: number };
}

export interface LogClockOptions {
  /** The node's system clock. */
  readonly clock: Clock;
  /** Milliseconds since the machine was started, suspensions included; may be coarse. */
  readonly uptimeMs: () => number;
  /** As of the last entry that was applied here; the time is 0 before the first. */
  readonly applied: () => AppliedState;
  readonly leads: () => boolean;
  /** Whether the group has adopted the behaviour in which dates are corrected. */
  readonly hasCalendar: () => boolean;
  /** See `Calendar.setBackMs`. */
  readonly setBackMs: () => number;
  /** The wall clock was set by so much: forward is positive. */
  readonly onJump: (jumpMs: number) => void;
}

/** What a member tells its edges. */
export interface ClockReport extends LogTime, TimeBounds {
  /** A monotonic time of the edge before which the report was not made. Release 1.0.0 does not send it. */
  readonly notBeforeMs?: number;
}

/** The stop of the cluster after which this leader has resumed the time. */
interface Stop extends Omit<CountDowntimeCommand, "kind" | "lengthMs"> {
  /** The largest offset of the date that the time before the stop explains. */
  readonly offsetMs: number;
  readonly resumedMs: number;
}

/** Clocks that differ by less than this agree. */
const SLACK_MS = 1_000;
/** A smaller difference is an error of measurement. */
const PRECISION_MS = 40;
/** How often this node's own clocks are compared with each other. */
const LOOK_MS = 1_000;
/** A correction counts as missed downtime if it is this large and comes this soon after a start. */
const MISSED_DOWNTIME = { msMin: 60_000, withinMs: 3_600_000 } as const;
/** The start of 2025: an earlier time comes from a clock that was never set. */
const PLAUSIBLE_MS = 1_735_689_600_000;

export class LogClock implements Clock {
  /** Called when `needsPoll` is set. It must not read this clock. */
  onNeedsPoll: (() => void) | null = null;
  readonly #options: LogClockOptions;
  /** The log's time at `#monotonicMs`; 0 while nothing is applied. */
  #timeMs = 0;
  #monotonicMs: number;
  /** See `TermTime`; `null` until the clock is set. */
  #term: number | null = null;
  #needsPoll = true;
  /** How long this machine claims to have been suspended since its time was last confirmed. */
  #suspendedMs = 0;
  /** The time of the last applied entry, and the monotonic time at which it was applied. */
  #entryMs = 0;
  #entrySeenMs = 0;
  /** The offset of the date plus the lag, a sum that a correction does not change; `null` without a lag. */
  #offsetMaxMs: number | null = null;
  /** The bounds of the true date, minus the monotonic clock. They outlast a lost majority. */
  #wallOffsets: TimeBounds | null = null;
  #isAlone = false;
  #stop: Stop | null = null;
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

  /** The log's time, never less than the last entry's. Before the first envelope it is the wall clock's. */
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

  /** False after a start, while this node knows only the time of an old entry. */
  get isSet(): boolean {
    return this.#term !== null;
  }

  /** True from a start, an election or a jump of this node's clocks until a poll has confirmed the time. */
  get needsPoll(): boolean {
    return this.#needsPoll;
  }

  /** How far this node's wall clock is ahead of the date, milliseconds. */
  get wallOffsetMs(): number {
    return this.#options.clock.nowMs() - this.nowMs() - this.#offsetMs;
  }

  /** The time of a new entry; `null` while a start or a suspension leaves it unknown. */
  logTime(): TermTime | null {
    const timeMs = this.nowMs();
    // A duration that began between a suspension and the next periodic check would be cut short.
    if (this.#wallGainMs() > SLACK_MS) this.#look();
    if (this.#term === null || this.#suspendedMs > 0) return null;
    return { timeMs, lagMs: this.#lagMs, offsetMs: this.#offsetMs, term: this.#term };
  }

  /**
   * The time by the voters' wall clocks, for dates that the outside world gives or checks, such as the end of a token. It needs no
   * leader to follow a correction of those clocks.
   */
  calendarMs(): number {
    const ownMs = this.#options.clock.nowMs();
    if (this.#isAlone || !this.isSet) return ownMs;
    const dateMs = this.nowMs() + this.#offsetMs;
    const { earliestMs, latestMs } = this.#dates();
    const agreedMs = Math.min(Math.max(dateMs, earliestMs), latestMs);
    return Math.abs(ownMs - agreedMs) <= SLACK_MS ? ownMs : Math.floor(agreedMs);
  }

  /** Moves this node's copy as little as is needed to match the leader's time. Returns whether it was off. */
  heard({ timeMs, ageMs, term, lagMs, offsetMs = 0 }: LeaderTime): boolean {
    this.#advance();
    const beforeMs = this.#timeMs;
    // The leader has rounded its time down to a millisecond.
    this.#confirm(Math.min(Math.max(beforeMs, timeMs), timeMs + ageMs + 1), term);
    this.#offsetMaxMs = lagMs > 0 ? offsetMs + lagMs : null;
    this.#stop = null;
    return Math.abs(this.#timeMs - beforeMs) > PRECISION_MS;
  }

  /** Takes a poll of the voters' wall clocks. Returns how far a leader's time has jumped. */
  polled(poll: ClockPoll): number {
    const hasTime = (this.logTime()?.term ?? -1) >= poll.term;
    const beforeMs = this.#timeMs;
    this.#wallOffsets = shifted(poll, -this.#monotonicMs);
    this.#isAlone = poll.isAlone;
    if (!this.#options.leads()) return 0;
    if (!hasTime) this.resume(poll);
    // A copy is behind by its time in transit, which must not add up over many elections.
    else if (this.#needsPoll) this.#offsetMaxMs ??= poll.earliestMs - this.#timeMs;
    this.#needsPoll = false;
    const lagMs = Math.min(this.#lagMs, poll.latestMs - this.#timeMs - this.#offsetMs);
    this.#offsetMaxMs = lagMs > PRECISION_MS ? this.#offsetMs + lagMs : null;
    return beforeMs === 0 ? 0 : this.#timeMs - beforeMs;
  }

  /** Sets a leader's time from the wall clocks. Clocks that have kept running can only shorten the jump. */
  resume({ earliestMs, latestMs, runningMs = null, term = 0 }: TimeBounds & Partial<ClockPoll>): void {
    this.#advance();
    const { timeMs: stoppedMs, lagMs, delays } = this.#options.applied();
    const offsetMs = this.#offsetMs + lagMs;
    const leastMs = Math.min(this.#timeMs, stoppedMs + this.#monotonicMs - this.#entrySeenMs);
    const keptMs = this.isSet ? this.#timeMs + this.#suspendedMs : runningMs;
    const confirmedMs = Math.min(earliestMs - offsetMs, keptMs ?? Number.POSITIVE_INFINITY);
    // If clocks that were set back have been corrected during the stop, the downtime cannot be measured.
    const backMs = keptMs === null ? this.#options.setBackMs() : 0;
    const isCorrected = backMs > 0 && confirmedMs - leastMs >= PUT_RIGHT_SHARE * backMs - 2 * SLACK_MS;
    this.#confirm(Math.max(stoppedMs + 1, leastMs, isCorrected ? 0 : confirmedMs), term);
    this.#offsetMaxMs = latestMs - this.#timeMs;
    const wasDown = keptMs === null && stoppedMs >= PLAUSIBLE_MS - offsetMs && backMs === 0;
    this.#stop = wasDown
      ? { stoppedMs, nextDelay: delays.nextNumber, offsetMs, resumedMs: this.#timeMs }
      : null;
  }

  /** Returns the command that makes the date match a poll that has just ended; `null` if none is needed. */
  correction({ earliestMs, latestMs, ageMs }: ClockPoll): CorrectDatesCommand | null {
    if (!this.#options.leads() || !this.#options.hasCalendar()) return null;
    const dateMs = this.nowMs() + this.#offsetMs;
    const isBehind = earliestMs - dateMs > (this.#lagMs > 0 ? PRECISION_MS : SLACK_MS);
    // A clock that was never set knows less than the log.
    const isUnset = latestMs < PLAUSIBLE_MS && dateMs >= PLAUSIBLE_MS;
    const isAhead = dateMs - latestMs > SLACK_MS + ageMs && !isUnset;
    if (!isBehind && !isAhead) return null;
    const offsetMs = this.#offsetMs + Math.round((isBehind ? earliestMs : latestMs) - dateMs);
    return { kind: "correct-dates", offsetMs };
  }

  /** Returns the downtime that a correction reveals, as when NTP sets a clock after a boot. */
  missedDowntime({ offsetMs }: CorrectDatesCommand): CountDowntimeCommand | null {
    if (this.#stop === null || this.#options.applied().behaviour < MAJORITY_TIME_SINCE) return null;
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

  /** Takes the report of an edge's member. An edge never leads, so the term does not matter. */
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

  /** The bounds of the true date. Until a majority has responded, the log's own date is the best guess. */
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
    if (monotonicMs - this.#lookedMonotonicMs >= LOOK_MS) this.#look();
  }

  /** How much the wall clock has gained on the monotonic clock since the last `#look`. */
  #wallGainMs(): number {
    return this.#options.clock.nowMs() - this.#lookedWallMs - (this.#monotonicMs - this.#lookedMonotonicMs);
  }

  /** Detects a step of the wall clock, and a suspension, in which both the wall clock and the uptime gain. */
  #look(): void {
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
