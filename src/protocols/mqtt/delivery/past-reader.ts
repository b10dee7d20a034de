/**
 * Reads the stored messages of a pass that has a past. It is an ordinary subscriber that is behind, so it yields to live traffic, and a slow
 * client costs a cursor.
 */
import type { StoredMessage } from "../../../state-machine/effects.js";
import { FilterSet } from "../../../topics/filter-set.js";
import type { DeliveryBatch, SubscriberSink, Subscription } from "../../../topics/subscriber.js";
import type { DeliveryOptions } from "./context.js";
import { reportGap } from "./lost.js";
import type { Outbox } from "./outbox.js";

export interface PastRange {
  readonly filters: FilterSet;
  /** Below `through`. */
  readonly after: number;
  readonly through: number;
  /** The client has begun to get this past. Messages that retention removed before that are no loss. */
  readonly isBegun: boolean;
  /** False when the message has to wait. */
  readonly offer: (message: StoredMessage) => boolean;
  /** The reader has had a turn. */
  readonly moved: () => void;
}

const NO_FILTERS = new FilterSet([]);
/** Each message is encoded for this client alone, so a whole page at once would make a long turn of the event loop. */
const MESSAGES_PER_STEP = 256;

export class PastReader implements SubscriberSink {
  /** The reader does nothing until `resume`. */
  isBlocked = false;
  readonly #options: DeliveryOptions;
  readonly #outbox: Outbox;
  readonly #range: PastRange;
  readonly #running: Subscription;
  #awaitsWindow = false;

  constructor(options: DeliveryOptions, outbox: Outbox, range: PastRange) {
    const { filters, after, through } = range;
    this.#options = options;
    this.#outbox = outbox;
    this.#range = range;
    const changes = [{ at: through, filters: NO_FILTERS }];
    this.#running = options.context.broker.subscribe({ after, filters, changes, sink: this });
  }

  /** Every stored message up to here was taken. */
  get cursor(): number {
    return this.#running.cursor;
  }

  resume(): void {
    if (!this.isBlocked || (this.#awaitsWindow && this.#outbox.room <= 0)) return;
    this.isBlocked = false;
    this.#running.resume();
  }

  close(): void {
    this.#running.close();
  }

  deliver({ messages, through }: DeliveryBatch): number {
    const waiting = messages.find(
      (message, index) => index === MESSAGES_PER_STEP || !this.#range.offer(message),
    );
    if (waiting !== undefined && waiting === messages[MESSAGES_PER_STEP]) this.#running.resume();
    else this.isBlocked = waiting !== undefined;
    this.#awaitsWindow = this.isBlocked && this.#outbox.room <= 0;
    this.#outbox.flush();
    return waiting === undefined ? through : waiting.position - 1;
  }

  isWritable(): boolean {
    this.isBlocked ||= !this.#outbox.isWritable;
    return !this.isBlocked;
  }

  moved(): void {
    this.#range.moved();
  }

  gap(after: number, resumedAt: number): void {
    if (this.#range.isBegun || after > this.#range.after) reportGap(this.#options, after, resumedAt);
  }

  /** Never called: the subscription goes on with its change of filters, which ends the range. */
  topicDeleted(): void {}

  failed(error: unknown): void {
    this.#options.onFailed(error);
  }
}
