/**
 * Tracks which messages an MQTT client has acknowledged, including acknowledgements that arrive out of order.
 * A session has one tracker for its ordinary subscriptions, and one for each unfinished delivery of retained
 * messages.
 */
import { firstIndex } from "../../../common/search.ts";
import type { SubscriptionOptions } from "./commands.ts";
import type { DeliveryState, RetainedPass } from "./session-view.ts";

const NONE: readonly number[] = Object.freeze([]);

/**
 * New acknowledgements from an MQTT client, as stream positions. `through` acknowledges all messages up to
 * that position. `received` (PUBREC) and `done` (PUBACK or PUBCOMP) list individual later messages; earlier
 * ones are ignored.
 */
export interface ProgressUpdate {
  readonly through: number;
  readonly inflightThrough?: number;
  readonly received: readonly number[];
  readonly done: readonly number[];
}

export class DeliveryProgress implements DeliveryState {
  through: number;
  inflightThrough = 0;
  done: readonly number[] = NONE;
  received: readonly number[] = NONE;

  constructor(through: number) {
    this.through = through;
  }

  /**
   * The stream position up to which the client's individual acknowledgements need not be remembered. Every
   * message up to here counts as delivered, unless the session lists it as in flight.
   */
  protected get floor(): number {
    return Math.max(this.through, this.inflightThrough);
  }

  take(news: ProgressUpdate): void {
    const before = this.floor;
    const floor = Math.max(before, news.through, news.inflightThrough ?? 0);
    this.through = Math.max(this.through, news.through);
    this.inflightThrough = floor > this.through ? floor : 0;
    if (this.done.length + this.received.length + news.done.length + news.received.length === 0) return;
    this.#takeOutOfOrder(news, floor, floor > before);
  }

  /** Updates the lists of individual acknowledgements, which hold only positions above `floor`. */
  #takeOutOfOrder(news: ProgressUpdate, floor: number, hasFloorRisen: boolean): void {
    const isAbove = (position: number): boolean => position > floor;
    if (hasFloorRisen) {
      this.done = filterPositions(this.done, isAbove);
      this.received = filterPositions(this.received, isAbove);
    }
    const done = news.done.filter(isAbove);
    if (done.length > 0) {
      this.done = Object.freeze([...new Set([...this.done, ...done])].sort((a, b) => a - b));
    }
    const received = news.received.filter(isAbove);
    if (received.length === 0 && done.length === 0) return;
    const isDone = new Set(this.done);
    this.received = filterPositions([...new Set([...this.received, ...received])], (it) => !isDone.has(it));
  }
}

/**
 * Returns the positions that pass the test. An empty result, which is the usual case, is a shared constant to
 * save memory.
 */
function filterPositions(
  positions: readonly number[],
  shouldKeep: (position: number) => boolean,
): readonly number[] {
  if (positions.length === 0) return NONE;
  const kept = positions.filter(shouldKeep);
  return kept.length === 0 ? NONE : Object.freeze(kept);
}

/** Finds one of a session's unfinished deliveries of retained messages, which are sorted by `source`. */
export function passOf<Pass extends RetainedPass>(passes: readonly Pass[], source: number): Pass | undefined {
  const pass = passes[firstIndex(passes, (it) => it.source >= source)];
  return pass?.source === source ? pass : undefined;
}

export class PassProgress extends DeliveryProgress implements RetainedPass {
  readonly source: number;
  readonly asOf: number;
  readonly historyAfter: number | undefined;
  subscriptions: readonly SubscriptionOptions[];
  gone: readonly number[] = NONE;

  constructor(
    source: number,
    asOf: number,
    subscriptions: readonly SubscriptionOptions[],
    pastAfter?: number,
  ) {
    super(0);
    this.source = source;
    this.asOf = asOf;
    this.historyAfter = pastAfter;
    this.subscriptions = subscriptions;
  }

  override take(news: ProgressUpdate): void {
    super.take(news);
    if (this.gone.length === 0) return;
    const isKnown = new Set([...this.done, ...this.received]);
    this.gone = filterPositions(this.gone, (position) => position > this.floor && !isKnown.has(position));
  }

  /**
   * Records that the retained QoS 2 message at stream position `position` was replaced or deleted before the
   * client acknowledged it. If the message was already sent, its QoS 2 handshake must still be completed.
   * Returns false if nothing had to be recorded.
   */
  lose(position: number): boolean {
    // A deleted retained message is remembered only so that its QoS 2 handshake can be finished. That is
    // unnecessary if the SUBSCRIBE also asked for message history (`historyAfter`), because the session's
    // list of in-flight messages then tracks the handshake.
    if (this.historyAfter !== undefined) return false;
    if (position <= this.floor || this.received.includes(position)) return false;
    const { done, gone } = this;
    const isNotBelow = (other: number): boolean => other >= position;
    if (done[firstIndex(done, isNotBelow)] === position) return false;
    const index = firstIndex(gone, isNotBelow);
    // Copy the array first, because V8 uses a slow path to slice a frozen array.
    this.gone = Object.freeze([...gone].toSpliced(index, 0, position));
    return true;
  }

  /**
   * Drops the newest entry from `gone`, the list of retained messages that were replaced or deleted before
   * the client acknowledged them. It is used to keep that list within its limit.
   */
  forgetGone(): void {
    this.gone = this.gone.length <= 1 ? NONE : Object.freeze([...this.gone].slice(0, -1));
  }
}
