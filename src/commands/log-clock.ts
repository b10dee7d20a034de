/**
 * Maintains the cluster's replicated clock, called log time, on which all timeouts and delays are measured.
 *
 * The clock advances with the leader's monotonic clock. The leader writes its time into every log entry, and
 * the other nodes copy it. A new leader continues from its copy.
 *
 * The clock stops while the cluster is down or suspended. Afterwards, the leader measures the downtime with
 * the voters' wall clocks, and moves the clock forward by as much as a majority confirms. If they say 60 to
 * 70 s, it adds 60 s. The uncertain 10 s are recorded (`lagMs`), so that they are not counted as part of the
 * next outage. The clock jumps for no other reason.
 *
 * Calendar dates are this clock plus an offset. Setting the wall clocks changes only that offset, so timeouts
 * are unaffected. For the one exception, wall clocks that were wrong when the downtime was measured, see
 * state-machine/stream/missed-downtime.ts.
 */

import type { ClockPoll, LeaderTime, LogTime, TermTime, TimeBounds } from "../../common/log-time.ts";
import type { Scheduler } from "../../common/scheduler.ts";
import type { Cancel, Clock } from "../base/runtime/clock.ts";
import { UNDO_JUMP_RATIO } from "../state-machine/stream/calendar.ts";
import type { CorrectDatesCommand, CountDowntimeCommand } from "../state-machine/stream/commands.ts";

interface AppliedState extends LogTime {
  readonly delays: { readonly nextNumber: number };
}

export interface LogClockOptions {
  /** The node's system clock. */
  readonly clock: Clock;
  /**
   * Returns the milliseconds since the system booted, including time suspended. The resolution may be coarse.
   */
  readonly uptimeMs: () => number;
  /**
   * Returns the replicated state as of the last log entry that this node has applied. Its `timeMs` is that
   * entry's timestamp, or 0 before the first entry.
   */
  readonly applied: () => AppliedState;
  readonly isReadyLeader: () => boolean;
  /**
   * Returns how far the cluster's wall-clock time was recently set back, or 0. After a change from 12:00 to
   * 11:00, it returns one hour until it is 12:00 again.
   *
   * If a reboot undoes such a change, the clocks jump forward by that hour. The caller must not take the jump
   * for an hour of downtime.
   */
  readonly setBackMs: () => number;
  /** Called when the wall clock jumps. `jumpMs` is positive for a jump forward. */
  readonly onJump: (jumpMs: number) => void;
}

/**
 * The current time, as a Raft member sends it to an edge node (a node that serves clients without taking part
 * in Raft). It contains the cluster's replicated clock, and a lower and upper bound on the wall clock time.
 */
export interface ClockReport extends LogTime, TimeBounds {
  /**
   * The earliest moment at which this clock report can have been created, on the monotonic clock. The feed
   * converts it to the edge's monotonic clock, so that the edge can tell how long the report may have been in
   * transit.
   */
  readonly notBeforeMs: number;
}

/**
 * What the leader remembers about the last time that the whole cluster was down. It measures the downtime
 * with the voters' wall clocks, which can be behind just after a reboot. If they are set forward soon
 * afterwards, it uses this record to work out how much longer the outage really was.
 */
interface ClusterOutage extends Omit<CountDowntimeCommand, "kind" | "lengthMs"> {
  /**
   * The most by which the wall clocks were ahead of the cluster's replicated clock before the cluster went
   * down. The replicated clock stops during an outage. So if this is 5 s and they are 65 s ahead afterwards,
   * 60 s of downtime have yet to be counted.
   */
  readonly offsetMs: number;
  readonly resumedMs: number;
}

/** The tolerance within which two clocks are considered to agree. */
const SLACK_MS = 1_000;
/**
 * When the clocks of different nodes are compared, a difference below this is treated as measurement error.
 */
const PRECISION_MS = 40;
/**
 * How often the node compares its wall clock, monotonic clock and uptime, to detect clock jumps and system
 * suspends.
 */
const CHECK_PERIOD_MS = 1_000;
/**
 * Thresholds for detecting that a cluster outage was longer than measured. After a reboot, wall clocks can be
 * behind until NTP sets them, which makes the outage look too short. So if they jump forward by at least
 * `msMin`, within `withinMs` of the restart, the jump is added to the outage's length.
 */
const MISSED_DOWNTIME = { msMin: 60_000, withinMs: 3_600_000 } as const;
/**
 * The earliest plausible date, the start of 2025. An earlier reading comes from a clock that was never set.
 */
const PLAUSIBLE_MS = 1_735_689_600_000;

export class LogClock implements Clock {
  /**
   * Called when this node should ask the Raft voters for their wall clock times again: after a leader change,
   * or when its own clock has jumped. The callback can run in the middle of an update of this `LogClock`, so
   * it must not read the time from it.
   */
  onNeedsPoll: (() => void) | null = null;
  readonly #options: LogClockOptions;
  /**
   * This node's copy of the cluster's replicated clock, in milliseconds. Each read first advances it by the
   * local monotonic time since the previous read. It is 0 until the node has applied a log entry or
   * synchronized its clock.
   */
  #timeMs = 0;
  #monotonicMs: number;
  /**
   * The Raft term in which this node last synchronized its clock with the cluster, or `null` if it has not
   * done so since startup. On becoming leader, the node uses this to decide whether its clock is recent
   * enough to continue from.
   */
  #term: number | null = null;
  #needsPoll = true;
  /**
   * How long this machine has been suspended (asleep) since the node last synchronized its clock with the
   * cluster. The node's clock stands still during a suspend, so it must not timestamp log entries while this
   * is above 0.
   */
  #suspendedMs = 0;
  /**
   * The timestamp of the last Raft log entry that this node has applied. The next field records when the node
   * first saw it, on the local monotonic clock, so that the time elapsed since can be added.
   */
  #entryMs = 0;
  #entrySeenMs = 0;
  /**
   * The most by which the cluster's replicated clock may be behind the wall clocks, or `null` if the
   * difference is not in doubt.
   *
   * For example, the clocks agree until an outage that is measured as 60 to 70 s. The replicated clock is
   * then moved forward by only 60 s, so this is 10 s.
   */
  #offsetMaxMs: number | null = null;
  /**
   * The earliest and latest that the wall clock time can be, according to the Raft voters' last answers. Both
   * are stored minus this node's monotonic time. Adding the current monotonic time thus gives up-to-date
   * values without asking the voters again.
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
   * Returns the current time on the cluster's replicated clock, which is never earlier than the timestamp of
   * the last applied log entry. Until the node has a first reading of that clock, returns the local wall
   * clock time.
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
   * Whether this node has synchronized with the cluster's replicated clock since startup. Until then, its
   * time may be far behind, because it is only extrapolated from the last log entry's timestamp.
   */
  get isSet(): boolean {
    return this.#term !== null;
  }

  /**
   * Whether the cluster's replicated clock needs to be checked against the voters' wall clocks. This becomes
   * true at startup, after an election, and when this machine's clock jumps.
   */
  get needsPoll(): boolean {
    return this.#needsPoll;
  }

  /**
   * How many milliseconds this machine's wall clock is ahead of the date and time that the cluster has agreed
   * on.
   */
  get wallOffsetMs(): number {
    return this.#options.clock.nowMs() - this.nowMs() - this.#offsetMs;
  }

  /**
   * Returns the timestamp that the leader writes into a new Raft log entry. Returns `null` after startup or a
   * system suspend, until this node has synchronized its clock with the cluster again.
   */
  logTime(): TermTime | null {
    const timeMs = this.nowMs();
    // Before timestamping a log entry, check whether the machine has just woken from a suspend, which the
    // periodic check may not have noticed yet. This clock stands still during a suspend. After an hour's
    // sleep, the timestamp would be an hour old, and timeouts counted from it would expire an hour early.
    if (this.#wallGainMs() > SLACK_MS) this.#checkClocks();
    if (this.#term === null || this.#suspendedMs > 0) return null;
    return { timeMs, lagMs: this.#lagMs, offsetMs: this.#offsetMs, term: this.#term };
  }

  /**
   * Returns the current Unix time, in milliseconds, on which the Raft voters' wall clocks agree. Use it for
   * times that are shared with other systems, such as a token's expiry. It does not depend on the cluster
   * having a leader.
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
   * Synchronizes this node's copy of the cluster's replicated clock with the leader's. The leader read
   * `timeMs` at most `ageMs` ago, so its clock is now between `timeMs` and `timeMs + ageMs`. The copy is
   * clamped to that range. Returns whether that moved it by more than `PRECISION_MS`.
   */
  heard({ timeMs, ageMs, term, lagMs, offsetMs = 0 }: LeaderTime): boolean {
    this.#advance();
    const beforeMs = this.#timeMs;
    // The leader read `timeMs` at most `ageMs` ago, so clamp this node's clock to between `timeMs` and
    // `timeMs + ageMs`. Allow one extra millisecond, because the leader rounds its time down.
    this.#confirm(Math.min(Math.max(beforeMs, timeMs), timeMs + ageMs + 1), term);
    this.#offsetMaxMs = lagMs > 0 ? offsetMs + lagMs : null;
    this.#stop = null;
    return Math.abs(this.#timeMs - beforeMs) > PRECISION_MS;
  }

  /**
   * Handles the Raft voters' answers (`poll`) to a request for their wall clock times. Every node stores
   * them. After an outage, the leader also works out from them how long the cluster was down, and moves the
   * replicated clock forward by that much. Returns how many milliseconds the clock was moved, or 0 on a
   * follower.
   */
  polled(poll: ClockPoll): number {
    const hasTime = (this.logTime()?.term ?? -1) >= poll.term;
    const beforeMs = this.#timeMs;
    this.#wallOffsets = shifted(poll, -this.#monotonicMs);
    this.#isAlone = poll.isAlone;
    if (!this.#options.isReadyLeader()) return 0;
    if (!hasTime) this.resume(poll);
    // Record how far this leader's time (`#timeMs`) is behind the voters' wall clocks, so that it can be
    // corrected later. Each new leader starts slightly behind, because it learned the time over the network.
    // Uncorrected, those errors would add up over many elections.
    else if (this.#needsPoll) this.#offsetMaxMs ??= poll.earliestMs - this.#timeMs;
    this.#needsPoll = false;
    const lagMs = Math.min(this.#lagMs, poll.latestMs - this.#timeMs - this.#offsetMs);
    this.#offsetMaxMs = lagMs > PRECISION_MS ? this.#offsetMs + lagMs : null;
    return beforeMs === 0 ? 0 : this.#timeMs - beforeMs;
  }

  /**
   * Moves the cluster's replicated clock forward after an outage, by the time that the cluster was down.
   *
   * - `earliestMs` and `latestMs` bound the current time, according to the voters' wall clocks. The earlier
   *   one is used, so that the downtime is not overestimated.
   * - `runningMs` is the replicated clock's time on the voters that stayed up, if they are a majority. It
   *   limits the jump.
   */
  resume({ earliestMs, latestMs, runningMs = null, term = 0 }: TimeBounds & Partial<ClockPoll>): void {
    this.#advance();
    const { timeMs: stoppedMs, lagMs, delays } = this.#options.applied();
    const offsetMs = this.#offsetMs + lagMs;
    const leastMs = Math.min(this.#timeMs, stoppedMs + this.#monotonicMs - this.#entrySeenMs);
    const continuedMs = this.isSet ? this.#timeMs + this.#suspendedMs : runningMs;
    const confirmedMs = Math.min(earliestMs - offsetMs, continuedMs ?? Number.POSITIVE_INFINITY);
    // If no running clock has timed the outage (`continuedMs` is `null`), only the wall clocks show its
    // length. Check whether they were recently set back, say by an hour. A reboot that undoes that change
    // would look like an hour of downtime, which must not be counted.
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
   * Returns a command that corrects the cluster's date and time, if that is too far outside the range that
   * the voters' wall clocks report (`earliestMs` to `latestMs`). `ageMs` is how old their readings may be.
   *
   * Returns `null` if no correction is needed, or if this node is not the leader.
   */
  correction({ earliestMs, latestMs, ageMs }: ClockPoll): CorrectDatesCommand | null {
    if (!this.#options.isReadyLeader()) return null;
    const dateMs = this.nowMs() + this.#offsetMs;
    const isBehind = earliestMs - dateMs > (this.#lagMs > 0 ? PRECISION_MS : SLACK_MS);
    // Do not move the cluster's date back to before 2025. Voters that report such a date have wall clocks
    // that were never set.
    const isUnset = latestMs < PLAUSIBLE_MS && dateMs >= PLAUSIBLE_MS;
    const isAhead = dateMs - latestMs > SLACK_MS + ageMs && !isUnset;
    if (!isBehind && !isAhead) return null;
    const offsetMs = this.#offsetMs + Math.round((isBehind ? earliestMs : latestMs) - dateMs);
    return { kind: "correct-dates", offsetMs };
  }

  /**
   * Checks whether a correction of the cluster's date shows that the last outage was longer than measured.
   * For example, if NTP sets the wall clocks forward by 10 minutes soon after a reboot, they had measured 10
   * minutes too little downtime. Returns a command that makes timeouts from before the outage expire that
   * much sooner. Returns `null` if no downtime was missed.
   */
  missedDowntime({ offsetMs }: CorrectDatesCommand): CountDowntimeCommand | null {
    if (this.#stop === null) return null;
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
    return time && { ...time, ...this.#dates(), notBeforeMs: this.monotonicMs() };
  }

  /**
   * Sets this clock from the time that a Raft member has sent in `report`. It is used on edge nodes, which
   * copy a member's state without taking part in Raft.
   */
  follow(report: ClockReport): void {
    const ageMs = Math.max(0, this.monotonicMs() - report.notBeforeMs);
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
   * Returns a lower and an upper bound on the current Unix time, based on the Raft voters' wall clocks. Until
   * a majority of voters has reported its time, the bounds are estimated from the cluster's replicated clock.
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
   * Returns how much further the wall clock has advanced than the monotonic clock since the last periodic
   * check. This is normally near 0. A large value means that the wall clock was changed or the machine was
   * suspended.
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
