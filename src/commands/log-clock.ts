/**
 * Maintains the cluster's replicated clock, called log time, on which all timeouts and delays are measured.
 *
 * 1. The clock advances with the leader's monotonic clock. The leader writes it into every log entry.
 * 2. The other nodes copy it from the leader. Their copies never change the leader's time.
 * 3. A new leader continues from its own copy, if it received that from the previous leader.
 * 4. Otherwise, and after a system suspend, the leader does not know how much time has passed. Before it
 *    timestamps anything, it polls the voters' wall clocks, and adds the downtime that a majority confirms.
 *    The clock never jumps for another reason, and never changes speed.
 * 5. The real downtime may have been longer than the majority confirms. Log entries record that uncertainty
 *    (`lagMs`), so that it is not mistaken for downtime after the next outage.
 * 6. The calendar date is this clock plus an offset. The leader corrects the offset to match a majority's
 *    wall clocks, which normally affects no timeout.
 * 7. A correction can reveal that the wall clocks were behind at startup, so that too little downtime was
 *    added. Timeouts that began before the shutdown are then shortened by the missing time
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
  /**
   * Returns the replicated state as of the last log entry that this node has applied. Its `timeMs` is that
   * entry's timestamp, or 0 before the first entry.
   */
  readonly applied: () => AppliedState;
  readonly isReadyLeader: () => boolean;
  /**
   * Returns whether the cluster version supports the `correct-dates` command, with which the leader sets the
   * cluster's date to match the voters' wall clocks.
   */
  readonly hasCalendar: () => boolean;
  /**
   * Returns how far the leader has recently set the cluster's date back to match the voters' wall clocks. For
   * example, after a change from 12:00 to 11:00, it returns one hour until the date reaches 12:00 again, and
   * then 0.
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
   * A time on the receiver's own monotonic clock, before which this clock reading cannot have been taken. It
   * tells the receiver how old the reading is at most. It is missing if the sender runs release 1.0.0.
   */
  readonly notBeforeMs?: number;
}

/**
 * What the leader remembers about the last time that the whole cluster was down. The outage's length was
 * measured with wall clocks. If those turn out to have been behind, this record is used to work out how much
 * downtime was missed.
 */
interface ClusterOutage extends Omit<CountDowntimeCommand, "kind" | "lengthMs"> {
  /**
   * An upper bound on wall clock time minus the cluster's replicated clock, from before the outage. If that
   * difference is later found to be larger, the replicated clock has missed that much of the downtime.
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
 * behind until NTP sets them, which makes the outage look too short. So if the date moves forward by at least
 * `msMin`, within `withinMs` of the restart, that step counts as more downtime.
 */
const MISSED_DOWNTIME = { msMin: 60_000, withinMs: 3_600_000 } as const;
/**
 * The earliest plausible date, the start of 2025. An earlier reading comes from a clock that was never set.
 */
const PLAUSIBLE_MS = 1_735_689_600_000;

export class LogClock implements Clock {
  /**
   * Called when this node should ask the Raft voters for their wall clock times again: after a leader change,
   * or when its own clock has jumped. The callback must not read this `LogClock`.
   */
  onNeedsPoll: (() => void) | null = null;
  readonly #options: LogClockOptions;
  /**
   * This node's latest reading of the cluster's replicated clock. The current time is this value plus the
   * local monotonic time that has passed since `#monotonicMs`. It is 0 until the node has applied a log entry
   * or synchronized its clock.
   */
  #timeMs = 0;
  #monotonicMs: number;
  /**
   * The Raft term in which this node last synchronized its copy of the cluster's replicated clock, or `null`
   * if it has not done so since startup.
   */
  #term: number | null = null;
  #needsPoll = true;
  /**
   * How long this machine has been suspended since the node last synchronized with the cluster's replicated
   * clock, as measured by the machine's own clocks.
   */
  #suspendedMs = 0;
  /**
   * The timestamp in the last Raft log entry that this node has applied. The next field records when the node
   * first saw it, on the local monotonic clock.
   */
  #entryMs = 0;
  #entrySeenMs = 0;
  /**
   * An upper bound on wall clock time minus the cluster's replicated clock. The exact difference is uncertain
   * if the voters' wall clocks disagreed on how long the cluster was down. It is `null` if there is no such
   * uncertainty. A correction of the cluster's date leaves this bound unchanged.
   */
  #offsetMaxMs: number | null = null;
  /**
   * A lower and upper bound on the wall clock time, from the last poll of the Raft voters' clocks. Each is
   * stored as an offset from the local monotonic clock. Adding that clock gives the current bounds, even when
   * no new poll is possible.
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
    // Check for a system suspend now, instead of waiting for the periodic check. This clock stands still
    // during a suspend, so it could otherwise give a log entry a timestamp in the past. Timeouts counted from
    // that timestamp would expire early.
    if (this.#wallGainMs() > SLACK_MS) this.#checkClocks();
    if (this.#term === null || this.#suspendedMs > 0) return null;
    return { timeMs, lagMs: this.#lagMs, offsetMs: this.#offsetMs, term: this.#term };
  }

  /**
   * Returns the current Unix time according to the Raft voters' wall clocks. Use it for times that are shared
   * with other systems, such as a token's expiry. If the voters' clocks are adjusted, the result follows them
   * even while there is no leader.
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
   * Records the wall clock times that the Raft voters have reported. If this node is the leader and the
   * cluster has been down, it moves the replicated clock forward by the downtime that those times show.
   * Returns that jump in milliseconds, or 0 if this node is not the leader.
   */
  polled(poll: ClockPoll): number {
    const hasTime = (this.logTime()?.term ?? -1) >= poll.term;
    const beforeMs = this.#timeMs;
    this.#wallOffsets = shifted(poll, -this.#monotonicMs);
    this.#isAlone = poll.isAlone;
    if (!this.#options.isReadyLeader()) return 0;
    if (!hasTime) this.resume(poll);
    // A new leader's clock is slightly behind the old leader's, because it was copied over the network.
    // Record how far it is behind the voters' wall clocks, so that the cluster's date can be corrected.
    // Otherwise the cluster would lose a little more time with every election.
    else if (this.#needsPoll) this.#offsetMaxMs ??= poll.earliestMs - this.#timeMs;
    this.#needsPoll = false;
    const lagMs = Math.min(this.#lagMs, poll.latestMs - this.#timeMs - this.#offsetMs);
    this.#offsetMaxMs = lagMs > PRECISION_MS ? this.#offsetMs + lagMs : null;
    return beforeMs === 0 ? 0 : this.#timeMs - beforeMs;
  }

  /**
   * Moves the cluster's replicated clock forward by the time that the cluster was down. The leader measures
   * that time with the voters' wall clocks, which put the present between `earliestMs` and `latestMs`. If
   * some voters stayed up, `runningMs` is their reading of the replicated clock, and the jump goes no further
   * than that.
   */
  resume({ earliestMs, latestMs, runningMs = null, term = 0 }: TimeBounds & Partial<ClockPoll>): void {
    this.#advance();
    const { timeMs: stoppedMs, lagMs, delays } = this.#options.applied();
    const offsetMs = this.#offsetMs + lagMs;
    const leastMs = Math.min(this.#timeMs, stoppedMs + this.#monotonicMs - this.#entrySeenMs);
    const continuedMs = this.isSet ? this.#timeMs + this.#suspendedMs : runningMs;
    const confirmedMs = Math.min(earliestMs - offsetMs, continuedMs ?? Number.POSITIVE_INFINITY);
    // Do not mistake a repair of the wall clocks for downtime. For example, they may have been set back an
    // hour before the outage, and put right during it, which looks like an hour of downtime. So count no
    // downtime if it is large enough to be the undoing of such a recent step back.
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
   * Compares the cluster's calendar date with a fresh poll of the voters' wall clocks. If they disagree,
   * returns the `correct-dates` command to propose. Returns `null` if they agree, this node is not the
   * leader, or the cluster version lacks that command.
   */
  correction({ earliestMs, latestMs, ageMs }: ClockPoll): CorrectDatesCommand | null {
    if (!this.#options.isReadyLeader() || !this.#options.hasCalendar()) return null;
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
   * Detects that the cluster's last outage was longer than measured. That happens if the wall clocks were
   * behind at boot, and shows when the cluster's date is later corrected forward (`offsetMs`). Returns the
   * command that shortens running timeouts by the missed downtime. Returns `null` if none was missed, and
   * before cluster version 9.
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
   * Synchronizes an edge node's clock with the time sent by the Raft member that it replicates from. No Raft
   * term is tracked, because an edge never becomes the leader.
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
   * Returns how much the wall clock has gained on the monotonic clock since `#checkClocks` last compared
   * them. A large value means that the wall clock was changed or the machine was suspended.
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
