/**
 * Implements flow control for shared subscriptions. Each is told how many messages it may assign to this
 * client: the "window". The window starts at the client's Receive Maximum, so that a slow client does not
 * withhold messages from the others. Each further assignment needs a commit, so a fast client's window also
 * covers what it completes in `limits.sharedAheadMs`.
 *
 * When a client leaves a shared subscription, the deliveries that have started are reported, and its other
 * messages are reassigned.
 */

import { limits } from "../../../base/limits/limits.js";
import type { Clock } from "../../../base/runtime/clock.js";
import { SHARED_WINDOWS_SINCE } from "../../../state-machine/cluster-version.js";
import type { OpenExchange, SessionProgress } from "../../../state-machine/command.js";
import type { SharedMembership } from "../../../state-machine/sessions/session-view.js";
import { currentSession, type DeliveryOptions } from "./context.js";

const SIZE_MAX = limits.sharedOutstandingMax;

/**
 * The maximum factor by which the window grows in one step. It is limited because a few messages may be
 * processed quickly by chance.
 */
const GROWTH_MAX = 4;

/** The fraction of the window that must be completed to trigger a progress report. */
const REPORTED_PART = 1 / 4;

const NONE: readonly number[] = Object.freeze([]);

/** Limits the number of messages that one shared subscription may assign to one connection at a time. */
export class SharedSubscriptionWindow {
  size: number;
  readonly #clock: Clock;
  readonly #sizeMin: number;
  /**
   * The number of assigned messages that the client has not completed. `#unreported` counts completed
   * messages that are not reported yet.
   */
  #open = 0;
  #unreported = 0;
  /**
   * The number of messages completed in the current rate measurement. Its duration, `#busyMs`, excludes the
   * client's idle time, because waiting for commits would otherwise keep the window small.
   */
  #completed = 0;
  #busyMs = 0;
  #busySinceMs = 0;

  constructor(clock: Clock, receiveMax: number) {
    this.#clock = clock;
    this.#sizeMin = Math.min(receiveMax, SIZE_MAX);
    this.size = this.#sizeMin;
  }

  given(): void {
    if (this.#open === 0 && this.#sizeMin < SIZE_MAX) this.#busySinceMs = this.#clock.monotonicMs();
    this.#open += 1;
  }

  takenBack(count: number): void {
    this.#close(count);
  }

  /**
   * Records a completed message, and returns whether to report progress immediately. A client whose small
   * window is full receives its next message only after that report.
   */
  done(): boolean {
    const wasFull = this.size < SIZE_MAX && this.#open + this.#unreported >= this.size;
    this.#close(1);
    this.#completed += 1;
    this.#unreported += 1;
    return wasFull || this.#unreported >= REPORTED_PART * this.size;
  }

  /**
   * Resizes the window according to the client's processing rate. A short measurement is used only if it
   * covers more than one window of messages, because several slow jobs may finish together.
   */
  beforeReport(): void {
    this.#unreported = 0;
    if (this.#sizeMin === SIZE_MAX) return;
    if (this.#open > 0) this.#countBusyTime();
    if (this.#completed <= this.size && this.#busyMs <= 2 * limits.sharedAheadMs) return;
    const ahead = Math.floor((this.#completed * limits.sharedAheadMs) / this.#busyMs);
    this.size = Math.min(this.#sizeMin + ahead, GROWTH_MAX * this.size, SIZE_MAX);
    this.#completed = 0;
    this.#busyMs = 0;
  }

  #close(count: number): void {
    if (this.#open === 0) return;
    this.#open = Math.max(0, this.#open - count);
    if (this.#open === 0 && this.#sizeMin < SIZE_MAX) this.#countBusyTime();
  }

  #countBusyTime(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#busyMs += nowMs - this.#busySinceMs;
    this.#busySinceMs = nowMs;
  }
}

/**
 * Holds one connection's flow control windows for shared subscriptions, and adds them to its progress
 * reports.
 */
export class SharedSubscriptionWindows {
  readonly #options: DeliveryOptions;
  readonly #bySource = new Map<number, SharedSubscriptionWindow>();
  /**
   * The shared subscriptions to which unsent messages are being returned, each with a callback to run after
   * the commit. `#reported` lists those included in the last progress report.
   */
  readonly #returning = new Map<number, () => void>();
  #reported = NONE;
  #isClosed = false;

  constructor(options: DeliveryOptions) {
    this.#options = options;
  }

  /**
   * Whether the cluster version supports flow control windows for shared subscriptions. It is false while a
   * node runs an older release.
   */
  get areInForce(): boolean {
    return this.#options.context.broker.state.clusterVersion >= SHARED_WINDOWS_SINCE;
  }

  of(source: number): SharedSubscriptionWindow {
    let window = this.#bySource.get(source);
    if (window === undefined) {
      const { context, receiveMax } = this.#options;
      window = new SharedSubscriptionWindow(context.clock, receiveMax);
      this.#bySource.set(source, window);
    }
    return window;
  }

  /**
   * Removes the windows of all shared subscriptions that are not in `sources`, because the client has left
   * them.
   */
  keepOnly(sources: ReadonlySet<number>): void {
    for (const source of this.#bySource.keys()) if (!sources.has(source)) this.#bySource.delete(source);
  }

  /**
   * Makes the next progress report return a shared subscription's unsent messages for reassignment. None of
   * its messages may be sent until `then` is called, because the report may be retried.
   */
  releaseAll(source: number, then: () => void): void {
    this.#returning.set(source, then);
  }

  /**
   * Marks the next progress report as the last, so that it returns the unsent messages of all shared
   * subscriptions for reassignment.
   */
  close(): void {
    this.#isClosed = true;
  }

  /**
   * Appends changed window sizes and returned messages to a progress report, after its acknowledgements.
   * `open` holds the in-flight messages by source number.
   */
  report(entries: SessionProgress[], open: ReadonlyMap<number, readonly OpenExchange[]>): void {
    const memberships = currentSession(this.#options)?.memberships ?? [];
    this.#reported = this.#returning.size === 0 ? NONE : [...this.#returning.keys()];
    const leaving =
      this.#isClosed && this.areInForce ? memberships.map(({ source }) => source) : this.#reported;
    for (const source of leaving) {
      const begun = (open.get(source) ?? []).map(({ position }) => position);
      entries.push({ ...this.#entry(source, 0), begun });
    }
    if (this.#isClosed) return;
    for (const membership of memberships) {
      const { source } = membership;
      const window = this.of(source);
      window.beforeReport();
      if (this.areInForce && !this.#returning.has(source) && differs(membership, window))
        entries.push(this.#entry(source, window.size));
    }
  }

  /**
   * Handles the commit of the last progress report. Returns whether that report set a window to 0. If so,
   * another report is needed to reopen the window, in case the client has subscribed again.
   */
  commit(): boolean {
    const reported = this.#reported;
    this.#reported = NONE;
    for (const source of reported) {
      const then = this.#returning.get(source);
      this.#returning.delete(source);
      then?.();
    }
    return reported.length > 0;
  }

  #entry(source: number, window: number): SessionProgress {
    const { number, epoch } = this.#options.session;
    return { session: number, epoch, source, through: 0, sentThrough: 0, received: NONE, done: NONE, window };
  }
}

function differs({ window }: SharedMembership, { size }: SharedSubscriptionWindow): boolean {
  return Math.min(window, SIZE_MAX) !== size;
}
