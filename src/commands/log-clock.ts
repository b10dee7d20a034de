/**
 * The log's time on this node: the latest that it has heard of, plus the monotonic time since. The leader dates each entry with it, so
 * that no single wall clock moves an expiry. It slews towards the voters' wall clocks (replica/timekeeper.ts). Once the group has a
 * calendar (state-machine/stream/calendar.ts), a difference of more than two seconds corrects the dates instead.
 *
 * A step forward cuts every running duration short. The time therefore steps over the cluster's downtime before the first entry is
 * dated. A lag that remains is written into the entries, and the state machine stretches new durations by what slewing will take.
 */

import type { LogTime, TimeBounds } from "../../common/log-time.js";
import type { Scheduler } from "../../common/scheduler.js";
import type { Cancel, Clock } from "../base/runtime/clock.js";
import { SLEW } from "../state-machine/command.js";
import { PUT_RIGHT_SHARE } from "../state-machine/stream/calendar.js";

export interface LogClockOptions {
  /** The node's system clock. */
  readonly clock: Clock;
  /** Milliseconds since the machine was started, suspensions included; may be coarse. */
  readonly uptimeMs: () => number;
  /** As of the last entry that was applied here; the time is 0 before the first. */
  readonly applied: () => LogTime;
  readonly leads: () => boolean;
  /** Whether the group has adopted the behaviour in which dates are corrected. */
  readonly hasCalendar?: () => boolean;
  /** See `Calendar.setBackMs`. */
  readonly setBackMs?: () => number;
  /** The wall clock was set by so much: forward is positive. */
  readonly onJump: (jumpMs: number) => void;
}

/** What a member tells its edges. */
export interface ClockReport extends LogTime, TimeBounds {}

/** Clocks that differ by less than this agree. */
const SLACK_MS = 1_000;
/** Slewing makes up a difference of this size within a minute. */
const SLEWED_ERROR_MS_MAX = 2_000;
/** How often the clocks are compared. */
const LOOK_MS = 1_000;
/** A lag from a start is slewed away up to this size, which takes 100 minutes. A larger one would falsify timestamps for days. */
const SLEWED_LAG_MS_MAX = 300_000;
/** The start of 2025: an earlier time comes from a clock that was never set. */
const PLAUSIBLE_MS = 1_735_689_600_000;

export class LogClock implements Clock {
  readonly #options: LogClockOptions;
  /** The log's time at `#monotonicMs`; 0 while nothing is applied. */
  #timeMs = 0;
  #monotonicMs: number;
  #rate = 1;
  #isSet = false;
  /** The bounds of the true time, minus the monotonic clock. They outlast a lost majority. */
  #offsets: TimeBounds | null = null;
  #isAlone = false;
  /** How much of the cluster's downtime may be missing from the log's time. */
  #uncertaintyMs = 0;
  /** How far a correction has set the time back since another node last told it. It becomes uncertainty if this node leads first. */
  #unconfirmedMs = 0;
  /** The clocks have disagreed with each other or with the log since the start, so the downtime is not known yet. */
  #mayStep = true;
  /** The date of the last entry, and the part of its lag that this clock is known to share. */
  #appliedMs = 0;
  #appliedLagMs = 0;
  #appliedOffsetMs = 0;
  #jumps = 0;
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
    return this.#isSet;
  }

  /** How often this node's wall clock was set or its time fell back. Each calls for a poll. */
  get jumps(): number {
    return this.#jumps;
  }

  /** How far this node's wall clock is ahead of the date, milliseconds. */
  get wallOffsetMs(): number {
    return this.#options.clock.nowMs() - this.nowMs() - this.#offsetMs;
  }

  /** The date of a new entry; `null` until the clock is set. */
  logTime(): LogTime | null {
    if (!this.#isSet) return null;
    const [timeMs, offsetMs] = [this.nowMs(), this.#offsetMs];
    return { timeMs, lagMs: Math.floor(this.#unsettledMs()), ...(offsetMs !== 0 && { offsetMs }) };
  }

  /** The offset with which the dates would agree with the voters' clocks, and by how much it differs; `null` if none is needed. */
  correction(): { readonly offsetMs: number; readonly stepMs: number } | null {
    const dateMs = this.nowMs() + this.#offsetMs;
    const stepMs = this.#isSet ? this.#errorMs() : 0;
    // A clock that was never set knows less than the log.
    const isUnset = dateMs + stepMs < PLAUSIBLE_MS && dateMs >= PLAUSIBLE_MS;
    return stepMs === 0 || isUnset ? null : { offsetMs: this.#offsetMs + stepMs, stepMs };
  }

  /**
   * The time by the voters' wall clocks, for dates that the outside world gives or checks, such as the end of a token. It needs no
   * leader to follow a correction of those clocks.
   */
  calendarMs(): number {
    const ownMs = this.#options.clock.nowMs();
    if (this.#isAlone || !this.#isSet) return ownMs;
    const dateMs = this.nowMs() + this.#offsetMs;
    const { earliestMs, latestMs } = this.#dates();
    const agreedMs = Math.min(Math.max(dateMs, earliestMs), latestMs);
    return Math.abs(ownMs - agreedMs) <= SLACK_MS ? ownMs : Math.floor(agreedMs);
  }

  /** Takes the time of a node whose clock is set. */
  heard({ timeMs, lagMs, offsetMs = 0 }: LogTime): void {
    // One of the two has missed a correction, and may have kept a time from which the cluster has fallen back.
    if (offsetMs !== this.#offsetMs) return;
    this.#advance(timeMs);
    if (this.#isSet) {
      // A node that has not learnt of the lag yet would make the time step over it.
      // It may still have that of an earlier downtime, which matters to the leader, whose time goes into the log.
      const hasLearnt = lagMs > 0 && !this.#options.leads();
      if (!hasLearnt && this.#unsettledMs() > lagMs + SLACK_MS) return;
      this.#timeMs = Math.max(this.#timeMs, timeMs);
      this.#unconfirmedMs = 0;
      return;
    }
    this.#timeMs = Math.max(this.#options.applied().timeMs, timeMs);
    this.#uncertaintyMs = Math.min(lagMs, SLEWED_LAG_MS_MAX);
    this.#isSet = true;
  }

  /** Sets the clock when no running node has the time, because the whole cluster was down. Returns the step in milliseconds. */
  resume({ earliestMs }: TimeBounds): number {
    // The lag from before the stop is no downtime, and the durations that run were stretched only for slewing it away.
    const { lagMs } = this.#options.applied();
    this.#advance();
    this.#isSet = true;
    this.#uncertaintyMs = SLEWED_LAG_MS_MAX;
    const timeMs = earliestMs - this.#offsetMs - (lagMs > SLEWED_LAG_MS_MAX ? 0 : lagMs);
    // Clocks that were behind have been put right during the stop. How much of the step is downtime cannot be told.
    const backMs = this.#options.setBackMs?.() ?? 0;
    // The step may fall short of it, since the dates may have been a little ahead before they were set back.
    const isPutRight = backMs > 0 && timeMs - this.#timeMs >= PUT_RIGHT_SHARE * backMs - SLEWED_ERROR_MS_MAX;
    return isPutRight ? 0 : this.#stepTo(timeMs);
  }

  /** Takes what the voters' wall clocks say. Returns the step in milliseconds, if the leader learns of a long downtime only now. */
  agreed(dates: TimeBounds, isAlone = false): number {
    this.#advance(dates.earliestMs - this.#offsetMs);
    this.#offsets = shifted(dates, -this.#monotonicMs);
    this.#isAlone = isAlone;
    if (!this.#isSet) return 0;
    const { earliestMs, latestMs } = this.#bounds();
    const behindMs = earliestMs - this.#timeMs;
    const mayStep = (this.#mayStep || this.#timeMs < PLAUSIBLE_MS) && this.#options.leads();
    const stepMs = mayStep && behindMs > SLEWED_LAG_MS_MAX + SLACK_MS ? this.#stepTo(earliestMs) : 0;
    if (behindMs >= -SLACK_MS && latestMs - earliestMs <= SLEWED_LAG_MS_MAX) this.#mayStep = false;
    const missingMs = latestMs + Math.max(0, this.#errorMs()) - this.#timeMs;
    this.#uncertaintyMs = Math.max(0, Math.min(this.#uncertaintyMs, Math.floor(missingMs)));
    return stepMs;
  }

  /** The new leader may have resumed the time after a downtime, so the next entry's lag counts as news. */
  leaderChanged(): void {
    this.#appliedLagMs = 0;
  }

  report(): ClockReport | null {
    const time = this.logTime();
    return time && { ...time, ...this.#dates() };
  }

  /** An edge takes its member's report, which may have been on its way for long. */
  follow(report: ClockReport): void {
    this.heard(report);
    if ((report.offsetMs ?? 0) === this.#offsetMs) this.agreed(shifted(report, this.#timeMs - report.timeMs));
  }

  get #offsetMs(): number {
    return this.#options.applied().offsetMs ?? 0;
  }

  #stepTo(timeMs: number): number {
    const beforeMs = this.#timeMs;
    this.#timeMs = Math.max(beforeMs, timeMs);
    return beforeMs === 0 ? 0 : this.#timeMs - beforeMs;
  }

  /** The true date as of the last `#advance`. Until a majority has answered, the log's own is the best guess. */
  #dates(): TimeBounds {
    if (this.#offsets !== null) return shifted(this.#offsets, this.#monotonicMs);
    return shifted({ earliestMs: 0, latestMs: this.#uncertaintyMs }, this.#timeMs + this.#offsetMs);
  }

  /** How far the true date is ahead of the log's, if that is left to a correction; else 0. */
  #errorMs(): number {
    if (this.#options.hasCalendar?.() !== true) return 0;
    const { earliestMs, latestMs } = shifted(this.#dates(), -this.#timeMs - this.#offsetMs);
    const errorMs = Math.round(Math.min(Math.max(0, earliestMs), latestMs));
    return Math.abs(errorMs) > SLEWED_ERROR_MS_MAX ? errorMs : 0;
  }

  /** What the log's time should be. It neither slews nor steps towards a date that a correction will bring. */
  #bounds(): TimeBounds {
    return shifted(this.#dates(), -this.#offsetMs - this.#errorMs());
  }

  /** How much the log's time may have to gain. A lag that was once noticed is slewed away to its end. */
  #lagMs(): number {
    const { earliestMs, latestMs } = this.#bounds();
    const knownMs = Math.max(this.#uncertaintyMs, this.#options.applied().lagMs);
    const behindMs = earliestMs - this.#timeMs;
    if (knownMs === 0 && behindMs <= SLACK_MS) return 0;
    return Math.max(0, behindMs, Math.min(knownMs, latestMs - this.#timeMs));
  }

  /**
   * The lag that others are told. A downtime that is left to a correction counts until that is applied: a former leader may have stepped
   * over it, and its time would cut the running durations short.
   */
  #unsettledMs(): number {
    return Math.max(this.#lagMs(), Math.min(this.#uncertaintyMs, this.#errorMs()));
  }

  /** `heardMs` is a time that the caller is about to take. */
  #advance(heardMs = 0): void {
    const { clock, applied } = this.#options;
    const monotonicMs = clock.monotonicMs();
    const passedMs = monotonicMs - this.#monotonicMs;
    this.#monotonicMs = monotonicMs;
    if (this.#timeMs > 0) this.#timeMs += passedMs;
    if (this.#rate !== 1) this.#slew(passedMs);
    const { timeMs: appliedMs, lagMs, offsetMs = 0 } = applied();
    // A much later time may include a suspension of this machine, which a later look would add again.
    const isBehind = Math.max(appliedMs, heardMs) - this.#timeMs > SLACK_MS;
    if (isBehind || monotonicMs - this.#lookedMonotonicMs >= LOOK_MS) this.#look(monotonicMs);
    this.#timeMs = Math.max(this.#timeMs, appliedMs);
    // Wrong clocks hide a downtime of any length.
    if (offsetMs !== this.#appliedOffsetMs) this.#unconfirmedMs += this.#fallBack(appliedMs);
    this.#appliedOffsetMs = offsetMs;
    if (this.#unconfirmedMs > 0 && this.#options.leads()) {
      this.#admitLag(this.#unconfirmedMs);
      this.#unconfirmedMs = 0;
    }
    if (appliedMs === this.#appliedMs) return;
    this.#appliedMs = appliedMs;
    const lostMs = Math.min(lagMs - this.#appliedLagMs, this.#timeMs - appliedMs);
    this.#appliedLagMs = lagMs;
    if (lostMs <= SLACK_MS) return;
    const knownMs = this.#lagMs();
    if (this.#fallBack(this.#timeMs - lostMs) > 0) this.#admitLag(knownMs + lostMs);
  }

  /**
   * The cluster may have restarted without this node, and gone on from an earlier time. The next poll or report gives the exact one.
   * Returns the step back in milliseconds.
   */
  #fallBack(timeMs: number): number {
    const stepMs = this.#timeMs - timeMs;
    if (!this.#isSet || stepMs <= 0 || this.#options.leads()) return 0;
    this.#timeMs = timeMs;
    this.#jumps += 1;
    return stepMs;
  }

  /** An entry that set the time back may only have been late. A leader with that time and no lag would step forward to another node's. */
  #admitLag(lagMs: number): void {
    this.#uncertaintyMs = Math.max(this.#uncertaintyMs, Math.min(lagMs, SLEWED_LAG_MS_MAX));
  }

  /** Never passes the voters' time. A frozen leader gains nothing meanwhile, because its successor may not have. */
  #slew(passedMs: number): void {
    const { earliestMs, latestMs } = this.#bounds();
    if (this.#rate < 1) this.#timeMs -= Math.max(0, Math.min(SLEW * passedMs, this.#timeMs - latestMs));
    else
      this.#timeMs += Math.max(
        0,
        Math.min(SLEW * Math.min(passedMs, 2 * LOOK_MS), earliestMs - this.#timeMs),
      );
  }

  /** Adds the time of a suspension, reports a jump of the wall clock, and chooses the rate. */
  #look(monotonicMs: number): void {
    const { clock, uptimeMs, onJump } = this.#options;
    const wallMs = clock.nowMs();
    const upMs = uptimeMs();
    const passedMs = monotonicMs - this.#lookedMonotonicMs;
    const sleptMs = upMs - this.#lookedUptimeMs - passedMs;
    const suspendedMs = sleptMs > SLACK_MS ? sleptMs : 0;
    const jumpMs = wallMs - this.#lookedWallMs - passedMs - suspendedMs;
    this.#lookedMonotonicMs = monotonicMs;
    this.#lookedWallMs = wallMs;
    this.#lookedUptimeMs = upMs;
    if (this.#timeMs > 0) this.#timeMs += suspendedMs;
    this.#offsets &&= shifted(this.#offsets, suspendedMs);
    this.#rate = this.#isSet ? this.#chooseRate() : 1;
    if (Math.abs(jumpMs) <= SLACK_MS) return;
    this.#jumps += 1;
    onJump(Math.round(jumpMs));
  }

  /** The log's time is that of its fastest node, so all have to slow down, and the leader alone can speed it up. */
  #chooseRate(): number {
    if (this.#timeMs - this.#bounds().latestMs > SLACK_MS) return 1 - SLEW;
    return this.#lagMs() > 0 && this.#options.leads() ? 1 + SLEW : 1;
  }
}

function shifted({ earliestMs, latestMs }: TimeBounds, byMs: number): TimeBounds {
  return { earliestMs: earliestMs + byMs, latestMs: latestMs + byMs };
}
