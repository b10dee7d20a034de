/**
 * Tells each share how many messages this client may hold: its Receive Maximum, so that a slow worker keeps no jobs from the others. Every
 * further message costs a commit, so a quick worker may also hold what it completes in the next moments. A client that leaves a share
 * reports the exchanges that it has begun, and the share takes back the rest.
 */

import { limits } from "../../../base/limits/limits.js";
import type { Clock } from "../../../base/runtime/clock.js";
import { SHARE_WINDOWS_SINCE } from "../../../state-machine/behaviour.js";
import type { OpenExchange, SessionProgress } from "../../../state-machine/command.js";
import type { Membership } from "../../../state-machine/sessions/session-view.js";
import { type DeliveryOptions, presentSession } from "./context.js";

const SIZE_MAX = limits.sharedOutstandingMax;

/** The largest factor of one step: a few jobs may be short by chance. */
const GROWTH_MAX = 4;

/** A report is due when this part of the window is done. */
const REPORTED_PART = 1 / 4;

const NONE: readonly number[] = Object.freeze([]);

/** The window of one connection in one share. */
export class ShareWindow {
  size: number;
  readonly #clock: Clock;
  readonly #sizeMin: number;
  /** Messages that the client has yet to complete, and completed ones that are not reported. */
  #open = 0;
  #unreported = 0;
  /** The running measurement. It counts only the time in which the client had work, or waiting for commits would keep the window small. */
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

  /** A message is complete. Returns whether to report at once: a client with a full small window gets its next message only then. */
  done(): boolean {
    const wasFull = this.size < SIZE_MAX && this.#open + this.#unreported >= this.size;
    this.#close(1);
    this.#completed += 1;
    this.#unreported += 1;
    return wasFull || this.#unreported >= REPORTED_PART * this.size;
  }

  /** Resizes the window by the client's rate. A short measurement needs more than a window of messages, since long jobs may end together. */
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

/** The windows of one connection, and their part of its reports. */
export class ShareWindows {
  readonly #options: DeliveryOptions;
  readonly #bySource = new Map<number, ShareWindow>();
  /** Shares that are to take messages back, each with the call that follows the commit; the last report has those in `#reported`. */
  readonly #returning = new Map<number, () => void>();
  #reported = NONE;
  #isClosed = false;

  constructor(options: DeliveryOptions) {
    this.#options = options;
  }

  /** False while a node of an older release is in the group. */
  get areInForce(): boolean {
    return this.#options.context.broker.state.behaviour >= SHARE_WINDOWS_SINCE;
  }

  of(source: number): ShareWindow {
    let window = this.#bySource.get(source);
    if (window === undefined) {
      const { context, receiveMax } = this.#options;
      window = new ShareWindow(context.clock, receiveMax);
      this.#bySource.set(source, window);
    }
    return window;
  }

  /** The client is no member of the other shares any more. */
  keepOnly(sources: ReadonlySet<number>): void {
    for (const source of this.#bySource.keys()) if (!sources.has(source)) this.#bySource.delete(source);
  }

  /** The next report returns the share's unsent messages. None of the share may be sent until `then` is called: the report may be repeated. */
  giveBack(source: number, then: () => void): void {
    this.#returning.set(source, then);
  }

  /** The next report is the last, and returns the unsent messages of all shares. */
  close(): void {
    this.#isClosed = true;
  }

  /** Adds to the entries of a report, after the acknowledgements. `open` has the open exchanges by source. */
  report(entries: SessionProgress[], open: ReadonlyMap<number, readonly OpenExchange[]>): void {
    const memberships = presentSession(this.#options)?.memberships ?? [];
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

  /** The last report was committed. Returns whether it closed a window, which the next one opens if the client has subscribed again. */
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

function differs({ window }: Membership, { size }: ShareWindow): boolean {
  return Math.min(window, SIZE_MAX) !== size;
}
