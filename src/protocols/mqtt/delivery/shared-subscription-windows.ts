/**
 * Flow control for shared subscriptions. Each connection tells the cluster how many unacknowledged messages a
 * shared subscription may assign to it: its "window".
 *
 * The window starts at the client's Receive Maximum, so that a slow client does not withhold messages from
 * the others. Refilling it takes a Raft commit, so a fast client's window grows by the number of messages
 * that it handles in `limits.sharedAheadMs`.
 *
 * When a client leaves a shared subscription, the messages that were not yet sent to it are reassigned.
 */

import { limits } from "../../../base/limits/limits.js";
import type { Clock } from "../../../base/runtime/clock.js";
import { SHARED_WINDOWS_SINCE } from "../../../state-machine/cluster-version.js";
import type { OpenExchange, SessionProgress } from "../../../state-machine/command.js";
import type { SharedMembership } from "../../../state-machine/sessions/session-view.js";
import { currentSession, type DeliveryOptions } from "./context.js";

const SIZE_MAX = limits.sharedOutstandingMax;

/**
 * The maximum factor by which one speed measurement can raise a client's limit on assigned
 * shared-subscription messages. A measurement can be far too high if a few messages are processed quickly by
 * chance.
 */
const GROWTH_MAX = 4;

/**
 * A shared subscriber's acknowledgements are submitted without delay once they reach this fraction of its
 * limit on assigned messages. The cluster can then assign it more.
 */
const REPORTED_PART = 1 / 4;

const NONE: readonly number[] = Object.freeze([]);

/** Limits the number of messages that one shared subscription may assign to one connection at a time. */
export class SharedSubscriptionWindow {
  size: number;
  readonly #clock: Clock;
  readonly #sizeMin: number;
  /**
   * The number of messages that this shared subscription has assigned to the client and that await
   * acknowledgement. `#unreported` counts the acknowledgements not yet submitted to the cluster.
   */
  #open = 0;
  #unreported = 0;
  /**
   * The number of messages that the client has acknowledged during `#busyMs`, which gives its processing
   * rate. Time without assigned messages is not counted, or waiting for commits would make the client look
   * slow.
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
   * Recomputes how many messages the shared subscription may assign to this client, from its processing rate.
   * A short measurement counts only if it covers more messages than the current limit, because several slow
   * jobs may finish together.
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
 * Tracks how many unacknowledged messages each shared subscription may assign to one client. Changes to these
 * limits are submitted to the cluster along with the client's acknowledgements.
 */
export class SharedSubscriptionWindows {
  readonly #options: DeliveryOptions;
  readonly #bySource = new Map<number, SharedSubscriptionWindow>();
  /**
   * The shared subscriptions that the client has left, and whose unsent messages are being handed back to the
   * cluster. Each has a callback to run after the commit. `#reported` lists those already submitted.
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
   * Discards the flow control state of the shared subscriptions that the client has left. `sources` holds the
   * ids of those to keep.
   */
  keepOnly(sources: ReadonlySet<number>): void {
    for (const source of this.#bySource.keys()) if (!sources.has(source)) this.#bySource.delete(source);
  }

  /**
   * Hands the client's unsent messages of the shared subscription `source` back to the cluster, with its next
   * batch of acknowledgements. `then` is called after the commit. Send none of these messages before that,
   * because the request may be retried.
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
   * Appends shared-subscription updates to `entries`, the client's acknowledgements that are about to be
   * submitted. An update either changes how many messages the client may be assigned, or hands its unsent
   * messages back. `open` lists the messages already in flight for each subscription.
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
   * Called when the cluster has committed this client's shared-subscription updates. Returns true if they
   * handed messages back, which also set the client's limit on assigned messages to 0. The caller must then
   * submit another update, to restore the limit if the client has subscribed again.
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
