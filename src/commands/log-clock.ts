/**
 * Maintains the cluster's replicated clock, called log time, on which all durations are measured.
 *
 * 1. The clock advances with the leader's monotonic clock. The leader writes it into every log entry.
 * 2. The other nodes copy it from the leader. Their copies never change the leader's time.
 * 3. A new leader continues from its own copy, if it received that from the previous leader.
 * 4. Otherwise, and after a system suspend, the leader timestamps nothing until it has polled the voters'
 *    wall clocks. The clock then jumps over the downtime that a majority confirms. There is no other jump,
 *    and no slewing.
 * 5. The downtime may have been longer than a majority confirms. That possible excess is called the lag. Log
 *    entries record it, and later jumps exclude it.
 * 6. The calendar date is this clock plus an offset. The leader corrects the offset to match a majority's
 *    wall clocks.
 * 7. Such a correction changes no duration, unless it shows that the wall clocks were behind at startup and
 *    hid some downtime. That downtime counts against durations that began before the shutdown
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
   * Returns whether the cluster version is new enough for the leader to correct the cluster's calendar date
   * when it differs from the voters' wall clocks.
   */
  readonly hasCalendar: () => boolean;
  /**
   * Returns how far the leader's last clock correction moved the cluster's calendar date backwards. Returns 0
   * once the date has again reached its value from before that correction.
   */
  readonly setBackMs: () => number;
  /** Called when the wall clock jumps. `jumpMs` is positive for a jump forward. */
  readonly onJump: (jumpMs: number) => void;
}

/**
 * The time information that a Raft member sends to the edge nodes that replicate from it. It has the reading
 * of the cluster's replicated clock, and the earliest and latest that the real date can be.
 */
export interface ClockReport extends LogTime, TimeBounds {
  /**
   * The earliest time at which the member can have taken this clock reading, on the receiving edge node's
   * monotonic clock. The edge uses it to bound the reading's age. Release 1.0.0 does not send it.
   */
  readonly notBeforeMs?: number;
}

/**
 * What a leader remembers about the whole cluster's last shutdown and restart. It is needed if a later clock
 * correction shows that the cluster was down for longer than it first seemed.
 */
interface ClusterOutage extends Omit<CountDowntimeCommand, "kind" | "lengthMs"> {
  /**
   * How far the calendar date could at most be ahead of the cluster's replicated clock before the outage. If
   * a later clock correction finds a larger gap, the excess is downtime that was not counted at the restart.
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
 * The conditions under which a forward correction of the cluster's date means that its last outage was longer
 * than measured, as when NTP sets the clocks only after boot. The correction must be at least `msMin`, and
 * come within `withinMs` of the restart.
 */
const MISSED_DOWNTIME = { msMin: 60_000, withinMs: 3_600_000 } as const;
/**
 * The earliest plausible date, the start of 2025. An earlier reading comes from a clock that was never set.
 */
const PLAUSIBLE_MS = 1_735_689_600_000;

export class LogClock implements Clock {
  /**
   * Called when the voters' wall clocks need to be polled again, after a leader change or a local clock jump.
   * The callback must not read this `LogClock`.
   */
  onNeedsPoll: (() => void) | null = null;
  readonly #options: LogClockOptions;
  /**
   * The value that the cluster's replicated clock had when the local monotonic clock read `#monotonicMs`. It
   * is 0 until a log entry has been applied.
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
   * The timestamp of the last applied log entry. `#entrySeenMs` is the local monotonic time at which this
   * clock first saw that timestamp.
   */
  #entryMs = 0;
  #entrySeenMs = 0;
  /**
   * An upper bound on how far the real date is ahead of the cluster's replicated clock. It is the known
   * offset between them, plus any downtime that a majority of voters could not confirm. Correcting the date
   * does not change it. It is `null` if no downtime is unconfirmed.
   */
  #offsetMaxMs: number | null = null;
  /**
   * The earliest and latest that the real date can be, according to the voters' wall clocks. Both are stored
   * relative to the local monotonic clock, so that they keep advancing even when no quorum can be polled.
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
   * the last applied log entry. Before the first entry, returns the local wall clock time.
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
   * Whether this node has synchronized with the cluster's replicated clock since startup. Until then, it can
   * only count on from the timestamp of an old log entry.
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
    // Check now whether the machine was suspended, instead of waiting for the periodic check. Otherwise this
    // timestamp would be too old, and a timeout counted from it would expire early.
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
   * Synchronizes this node's copy of the cluster's replicated clock with the leader's reading `timeMs`, which
   * is at most `ageMs` old. The copy moves as little as possible to agree with that reading. Returns whether
   * it moved by more than `PRECISION_MS`.
   */
  heard({ timeMs, ageMs, term, lagMs, offsetMs = 0 }: LeaderTime): boolean {
    this.#advance();
    const beforeMs = this.#timeMs;
    // Clamp the local time to the range in which the leader's clock must now be. Allow one extra millisecond,
    // because the leader rounds its time down.
    this.#confirm(Math.min(Math.max(beforeMs, timeMs), timeMs + ageMs + 1), term);
    this.#offsetMaxMs = lagMs > 0 ? offsetMs + lagMs : null;
    this.#stop = null;
    return Math.abs(this.#timeMs - beforeMs) > PRECISION_MS;
  }

  /**
   * Records the result of polling the voters' wall clocks. After downtime, a leader uses it to move the
   * cluster's replicated clock forward. Returns the size of that jump in milliseconds, which is always 0 on
   * other nodes.
   */
  polled(poll: ClockPoll): number {
    const hasTime = (this.logTime()?.term ?? -1) >= poll.term;
    const beforeMs = this.#timeMs;
    this.#wallOffsets = shifted(poll, -this.#monotonicMs);
    this.#isAlone = poll.isAlone;
    if (!this.#options.isReadyLeader()) return 0;
    if (!hasTime) this.resume(poll);
    // A new leader's copy of the replicated clock is behind the old leader's by the network delay. Record how
    // far it trails the voters' wall clocks, so that this error does not accumulate over many elections.
    else if (this.#needsPoll) this.#offsetMaxMs ??= poll.earliestMs - this.#timeMs;
    this.#needsPoll = false;
    const lagMs = Math.min(this.#lagMs, poll.latestMs - this.#timeMs - this.#offsetMs);
    this.#offsetMaxMs = lagMs > PRECISION_MS ? this.#offsetMs + lagMs : null;
    return beforeMs === 0 ? 0 : this.#timeMs - beforeMs;
  }

  /**
   * Restarts the cluster's replicated clock on the leader, moving it forward by the downtime. The downtime is
   * measured with the voters' wall clocks, which put the date between `earliestMs` and `latestMs`. If voters
   * kept their copies of the replicated clock running, their reading (`runningMs`) caps the jump.
   */
  resume({ earliestMs, latestMs, runningMs = null, term = 0 }: TimeBounds & Partial<ClockPoll>): void {
    this.#advance();
    const { timeMs: stoppedMs, lagMs, delays } = this.#options.applied();
    const offsetMs = this.#offsetMs + lagMs;
    const leastMs = Math.min(this.#timeMs, stoppedMs + this.#monotonicMs - this.#entrySeenMs);
    const continuedMs = this.isSet ? this.#timeMs + this.#suspendedMs : runningMs;
    const confirmedMs = Math.min(earliestMs - offsetMs, continuedMs ?? Number.POSITIVE_INFINITY);
    // Check whether the wall clocks were set back before the outage and put right during it. That forward
    // step cannot be told apart from downtime, so no downtime is counted in that case.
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
   * returns the `correct-dates` command for the leader to propose, and otherwise `null`.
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
   * Checks whether a correction of the cluster's date shows that its last outage was longer than measured, as
   * when NTP sets the clocks only after boot. If so, returns the command that counts the extra downtime
   * against running timeouts. Otherwise returns `null`.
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
   * Returns the earliest and latest that the real date can be now, according to the voters' wall clocks.
   * Until a majority of voters has been polled, the range is estimated from the cluster's replicated clock.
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
