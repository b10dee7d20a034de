/**
 * Flow control for shared subscriptions. Each connection tells the cluster how many unacknowledged messages a
 * shared subscription may assign to it: its "window".
 *
 * The window starts at the client's Receive Maximum, so that a slow client does not hoard messages. That is
 * too small for a fast client, which would run out of messages while waiting for the Raft commit that assigns
 * more. So the window is enlarged by as many messages as the client processes in `limits.sharedAheadMs`.
 * It exceeds `limits.sharedOutstandingMax` only while the shared subscription has a backlog.
 *
 * When a client leaves a shared subscription, its unsent messages are reassigned.
 */

import { limits } from "../../../base/limits/limits.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { OpenExchange, SessionProgress } from "../../../state-machine/command.ts";
import type { SharedMembership } from "../../../state-machine/sessions/session-view.ts";
import { currentSession, type DeliveryOptions } from "./context.ts";

/** The most messages that are in flight to a client, and the usual limit on its window. */
const SIZE_MAX = limits.sharedOutstandingMax;

/**
 * The maximum factor by which one speed measurement can raise a client's limit on assigned
 * shared-subscription messages. A measurement can be far too high if a few messages are processed quickly by
 * chance.
 */
const GROWTH_MAX = 4;

/**
 * A shared subscription assigns each client a limited number of messages at a time. Once the client has
 * acknowledged this fraction of that number, the cluster is told immediately, so that it can assign more.
 */
const REPORTED_PART = 1 / 4;

const NONE: readonly number[] = Object.freeze([]);

/** Limits the number of messages that one shared subscription may assign to one connection at a time. */
export class SharedSubscriptionWindow {
  size: number;
  readonly #clock: Clock;
  readonly #sizeMin: number;
  /**
   * How many messages of this shared subscription the client has been assigned but has not acknowledged.
   * `#unreported` counts those that it has acknowledged without the cluster having been told yet.
   */
  #open = 0;
  #unreported = 0;
  /** How many of the `#open` messages have not been sent yet. */
  #unsent = 0;
  /**
   * How many messages the client acknowledged during `#busyMs`, the time in which it had messages to process.
   * Together they give its processing rate. Idle time is left out, because it would make the client look
   * slow.
   */
  #completed = 0;
  #busyMs = 0;
  #busySinceMs = 0;
  /** Whether the window can grow, so that the rate must be measured. */
  #isMeasuring: boolean;

  constructor(clock: Clock, receiveMax: number) {
    this.#clock = clock;
    this.#sizeMin = Math.min(receiveMax, SIZE_MAX);
    this.size = this.#sizeMin;
    this.#isMeasuring = this.#sizeMin < SIZE_MAX;
  }

  given(): void {
    if (this.#open === 0 && this.#isMeasuring) this.#busySinceMs = this.#clock.monotonicMs();
    this.#open += 1;
    this.#unsent += 1;
  }

  sent(): void {
    this.#unsent -= 1;
  }

  /** Whether another message may be sent. More may be assigned, but those wait, so that they can be returned. */
  get hasRoomInFlight(): boolean {
    return this.#open - this.#unsent < SIZE_MAX;
  }

  /** Whether the client has acknowledged all messages that it was assigned. */
  get isIdle(): boolean {
    return this.#open === 0;
  }

  takenBack(count: number): void {
    this.#unsent -= count;
    this.#close(count);
  }

  /**
   * Records that the client has acknowledged a shared-subscription message. Returns true if the cluster
   * should be told at once. A client at its limit of assigned messages gets no new one until the cluster
   * knows.
   */
  done(): boolean {
    const wasFull = this.size < SIZE_MAX && this.#open + this.#unreported >= this.size;
    this.#close(1);
    this.#completed += 1;
    this.#unreported += 1;
    return wasFull || this.#unreported >= REPORTED_PART * this.size;
  }

  /**
   * Recomputes how many messages the shared subscription may assign to this client, from how fast it
   * acknowledges them. Nothing changes until enough messages or enough time have been measured. Otherwise a
   * few acknowledgements arriving together would make a slow client look fast.
   */
  beforeReport(sizeMax: number): void {
    const wasMeasuring = this.#isMeasuring;
    this.#unreported = 0;
    this.#isMeasuring = this.#sizeMin < sizeMax;
    this.size = Math.min(this.size, sizeMax);
    if (!wasMeasuring || !this.#isMeasuring) {
      this.#completed = 0;
      this.#busyMs = 0;
      this.#busySinceMs = this.#clock.monotonicMs();
      return;
    }
    if (this.#open > 0) this.#countBusyTime();
    if (this.#completed <= this.size && this.#busyMs <= 2 * limits.sharedAheadMs) return;
    const ahead = Math.floor((this.#completed * limits.sharedAheadMs) / this.#busyMs);
    this.size = Math.min(this.#sizeMin + ahead, GROWTH_MAX * this.size, sizeMax);
    this.#completed = 0;
    this.#busyMs = 0;
  }

  #close(count: number): void {
    if (this.#open === 0) return;
    this.#open = Math.max(0, this.#open - count);
    if (this.#open === 0 && this.#isMeasuring) this.#countBusyTime();
  }

  #countBusyTime(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#busyMs += nowMs - this.#busySinceMs;
    this.#busySinceMs = nowMs;
  }
}

/**
 * Tracks how many unacknowledged messages each shared subscription may assign to one client. Changes to these
 * limits are submitted to the cluster along with the client's acknowledgements.
 */
export class SharedSubscriptionWindows {
  readonly #options: DeliveryOptions;
  readonly #bySource = new Map<number, SharedSubscriptionWindow>();
  /**
   * After UNSUBSCRIBE from a shared subscription, the client's unsent messages are handed back to the cluster
   * for other subscribers. This maps the id of each such subscription to a callback that runs once the
   * cluster has taken them back.
   */
  readonly #returning = new Map<number, () => void>();
  /**
   * The shared subscriptions whose window may have to be adjusted or reported. The others are idle and known to
   * the cluster, and a client may have so many of those that a report must not look at them.
   */
  readonly #active = new Set<number>();
  #reported = NONE;
  #isClosed = false;

  constructor(options: DeliveryOptions) {
    this.#options = options;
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

  /** Has reports check the window of the shared subscription `source`, until it is idle and known to the cluster. */
  activate(source: number): void {
    this.#active.add(source);
  }

  /**
   * Records that the client has finished a message of the shared subscription `source`. Returns true if the
   * cluster should be told at once. That includes a client on trial, which gets nothing until it is known to be idle.
   */
  done(source: number): boolean {
    const window = this.of(source);
    return window.done() || (window.isIdle && this.#isOnTrial(source));
  }

  #isOnTrial(source: number): boolean {
    const session = currentSession(this.#options);
    const member = session?.membershipOf(source);
    return member !== undefined && session?.siblingsOf(member).some(({ isOnTrial }) => isOnTrial) === true;
  }

  /** Discards the flow control state of a shared subscription that the client has left. */
  forget(source: number): void {
    this.#bySource.delete(source);
  }

  /**
   * Asks the cluster to take back this client's unsent messages of the shared subscription `source`. The
   * request goes out with the next acknowledgements, and `then` is called once it is committed. Do not send
   * those messages meanwhile, since they may go to another subscriber.
   */
  releaseAll(source: number, then: () => void): void {
    this.#returning.set(source, then);
  }

  /**
   * Records that the connection is closing. Its final update to the cluster then hands back all unsent
   * shared-subscription messages, so that other subscribers get them.
   */
  close(): void {
    this.#isClosed = true;
  }

  /**
   * Returns updates about this client's shared subscriptions, which the caller submits to the cluster.
   * There are two kinds:
   *
   * - A new limit on how many messages a subscription may assign to the client.
   * - A request to reassign the client's messages, because it has unsubscribed or disconnected. It excludes
   *   the messages in `open`, whose delivery has begun.
   */
  report(open: ReadonlyMap<number, readonly OpenExchange[]>): SessionProgress[] {
    const entries: SessionProgress[] = [];
    const session = currentSession(this.#options);
    this.#reported = this.#returning.size === 0 ? NONE : [...this.#returning.keys()];
    const leaving = this.#isClosed
      ? (session?.memberships ?? []).map(({ source }) => source)
      : this.#reported;
    for (const source of leaving) {
      const begun = (open.get(source) ?? []).map(({ position }) => position);
      entries.push({ ...this.#entry(source, 0), begun });
    }
    if (this.#isClosed) return entries;
    for (const source of this.#active) {
      const membership = session?.membershipOf(source);
      if (membership === undefined) {
        this.#active.delete(source);
        continue;
      }
      const window = this.of(source);
      window.beforeReport(this.#sizeMaxOf(source));
      if (!differs(membership, window)) {
        if (window.isIdle && window.size <= SIZE_MAX) this.#active.delete(source);
      } else if (!this.#returning.has(source)) entries.push(this.#entry(source, window.size));
    }
    return entries;
  }

  /**
   * Called when the cluster has committed this client's latest flow control update for its shared
   * subscriptions. Returns true if the caller must submit another update.
   *
   * An UNSUBSCRIBE causes an update that says "assign this client no more messages". If the client has
   * resubscribed since, it would receive nothing until a further update lifts that.
   */
  commit(): boolean {
    const reported = this.#reported;
    this.#reported = NONE;
    for (const source of reported) {
      const then = this.#returning.get(source);
      this.#returning.delete(source);
      this.activate(source);
      then?.();
    }
    return reported.length > 0;
  }

  #sizeMaxOf(source: number): number {
    const { shares } = this.#options.context.broker.state;
    const hasBacklog = (shares.byNumber.get(source)?.waiting ?? 0) > limits.sharedAssignedMax;
    return hasBacklog ? limits.sharedAssignedMax : SIZE_MAX;
  }

  #entry(source: number, window: number): SessionProgress {
    const { number, epoch } = this.#options.session;
    return { session: number, epoch, source, through: 0, sentThrough: 0, received: NONE, done: NONE, window };
  }
}

function differs({ window }: SharedMembership, { size }: SharedSubscriptionWindow): boolean {
  return (Number.isFinite(window) ? window : SIZE_MAX) !== size;
}
