/**
 * The log's time on this node: the last applied time plus the monotonic time since. Envelopes are stamped with it, so that
 * no single wall clock moves the expiry of sessions, wills and idempotency keys. It slews towards the time that a majority
 * of the voters' wall clocks has reached (replica/timekeeper.ts).
 */
import type { Cancel, Clock } from "../runtime/clock.js";

export interface LogClockOptions {
  /** The node's system clock. */
  readonly clock: Clock;
  /** Milliseconds since the machine was started, suspensions included; may be coarse. */
  readonly uptimeMs: () => number;
  /** The log's time, as applied here; 0 before the first envelope. */
  readonly appliedMs: () => number;
  /** The wall clock was set by so much: forward is positive. */
  readonly onJump: (jumpMs: number) => void;
}

/** The fraction by which the log's time may run fast or slow to approach the wall clocks. */
export const SLEW = 0.05;
/** Clocks that differ by less than this agree. */
const SLACK_MS = 1_000;
/** How often the clocks are compared. */
const LOOK_MS = 1_000;
/**
 * After following a leader this long, a node assumes that the leader has accounted for the group's downtime. A leader logs
 * the time at least once a minute (replica/timekeeper.ts), so a longer silence may mean that there was none.
 */
const FOLLOWED_MS = 120_000;
const SILENCE_MS = 90_000;
/** The start of 2025: a log with an earlier time began under a clock that was never set. */
const PLAUSIBLE_MS = 1_735_689_600_000;

export class LogClock implements Clock {
  readonly #options: LogClockOptions;
  /** The log's time at `#monotonicMs`; 0 while nothing is applied. */
  #timeMs = 0;
  #monotonicMs: number;
  #rate = 1;
  /** The majority's time minus the monotonic clock, while this node leads; else `null`. */
  #agreedOffsetMs: number | null = null;
  /** The group's downtime is not accounted for yet, so the log's time may jump forward once. */
  #mayStep = true;
  /** The last applied time; when it was seen; and since when another leader has advanced it (both by the monotonic clock). */
  #heardMs = 0;
  #heardAtMs = Number.NEGATIVE_INFINITY;
  #followsSinceMs = 0;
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

  /** The log's time, never less than before. Before the first envelope it is the wall clock's. */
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

  /** How far this node's wall clock is ahead of the log's time, milliseconds. */
  get wallOffsetMs(): number {
    return this.#options.clock.nowMs() - this.nowMs();
  }

  /**
   * Tells a leader that a majority's clocks have reached `agreedMs`. The first call after a start may step the log's time
   * forward to cover the group's downtime, unless another node has led for a while. Returns the step in milliseconds.
   */
  agreed(agreedMs: number): number {
    this.#advance();
    this.#agreedOffsetMs = agreedMs - this.#monotonicMs;
    if (this.#timeMs === 0) return 0;
    const isFree = this.#mayStep || this.#timeMs < PLAUSIBLE_MS;
    const stepMs = agreedMs - this.#timeMs;
    // One wrong clock is enough to hold a bare majority back: that says nothing of how long the group was down.
    if (stepMs >= -SLACK_MS) this.#mayStep = false;
    if (!isFree || stepMs <= SLACK_MS) return 0;
    this.#timeMs = agreedMs;
    return stepMs;
  }

  /** This node leads no more, or hears no majority: no wall clock moves the log's time forward. */
  forgetAgreed(): void {
    this.#agreedOffsetMs = null;
  }

  #advance(): void {
    const { clock, appliedMs } = this.#options;
    const monotonicMs = clock.monotonicMs();
    const passedMs = monotonicMs - this.#monotonicMs;
    this.#monotonicMs = monotonicMs;
    if (this.#timeMs > 0) this.#timeMs += passedMs + this.#slewOf(passedMs);
    if (monotonicMs - this.#lookedMonotonicMs >= LOOK_MS) this.#look(monotonicMs);
    const heardMs = appliedMs();
    this.#timeMs = Math.max(this.#timeMs, heardMs);
    if (this.#mayStep && heardMs !== this.#heardMs) this.#hear(heardMs);
  }

  /** Notes that the applied time advanced. Advances under this node's own leadership do not count as following. */
  #hear(heardMs: number): void {
    const atMs = this.#monotonicMs;
    const follows = this.#agreedOffsetMs === null && atMs - this.#heardAtMs <= SILENCE_MS;
    if (!follows) this.#followsSinceMs = atMs;
    this.#heardMs = heardMs;
    this.#heardAtMs = atMs;
    if (atMs - this.#followsSinceMs >= FOLLOWED_MS) this.#mayStep = false;
  }

  /** Milliseconds that the log's time gains or loses during `passedMs`. A gain never passes the majority's time. */
  #slewOf(passedMs: number): number {
    const slewMs = passedMs * (this.#rate - 1);
    if (slewMs <= 0) return slewMs;
    const agreed = this.#agreedOffsetMs;
    const behindMs = agreed === null ? 0 : this.#monotonicMs + agreed - this.#timeMs - passedMs;
    return Math.max(0, Math.min(slewMs, behindMs));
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
    if (this.#agreedOffsetMs !== null) this.#agreedOffsetMs += suspendedMs;
    this.#rate = this.#rateAt(monotonicMs, wallMs);
    if (Math.abs(jumpMs) > SLACK_MS) onJump(Math.round(jumpMs));
  }

  /** Only a majority can speed the time up. The local clock may slow it down, since other nodes' envelopes still advance it. */
  #rateAt(monotonicMs: number, wallMs: number): number {
    const agreed = this.#agreedOffsetMs;
    const aheadMs = (agreed === null ? wallMs : monotonicMs + agreed) - this.#timeMs;
    if (aheadMs < -SLACK_MS) return 1 - SLEW;
    return agreed !== null && aheadMs > SLACK_MS ? 1 + SLEW : 1;
  }
}
