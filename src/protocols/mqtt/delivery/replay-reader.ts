/**
 * Reads the stored messages for a SUBSCRIBE that requested history. The reader is an ordinary lagging
 * subscriber, so live traffic has priority, and a slow client costs only a cursor.
 */
import type { StoredMessage } from "../../../state-machine/effects.js";
import { FilterSet } from "../../../topics/filter-set.js";
import type { DeliveryBatch, SubscriberSink, Subscription } from "../../../topics/subscriber.js";
import type { DeliveryOptions } from "./context.js";
import { reportGap } from "./lost.js";
import type { Outbox } from "./outbox.js";

export interface ReplayRange {
  readonly filters: FilterSet;
  /** The position after which reading starts. It must be less than `through`. */
  readonly after: number;
  readonly through: number;
  /**
   * Whether the client has already received part of this history. Messages that retention removed before the
   * replay started are not reported as lost.
   */
  readonly isBegun: boolean;
  /** Tries to send a message to the client. Returns false if the message has to wait. */
  readonly offer: (message: StoredMessage) => boolean;
  /** Called after each read step, when the reader's cursor may have advanced. */
  readonly moved: () => void;
}

const NO_FILTERS = new FilterSet([]);
/**
 * The maximum number of history messages to send in one step. Each is encoded for this client alone, so
 * sending a whole page at once would block the event loop.
 */
const MESSAGES_PER_STEP = 256;

export class ReplayReader implements SubscriberSink {
  /** Whether reading is suspended until `resume` is called. */
  isBlocked = false;
  readonly #options: DeliveryOptions;
  readonly #outbox: Outbox;
  readonly #range: ReplayRange;
  readonly #running: Subscription;
  #awaitsWindow = false;

  constructor(options: DeliveryOptions, outbox: Outbox, range: ReplayRange) {
    const { filters, after, through } = range;
    this.#options = options;
    this.#outbox = outbox;
    this.#range = range;
    const changes = [{ at: through, filters: NO_FILTERS }];
    this.#running = options.context.broker.subscribe({ after, filters, changes, sink: this });
  }

  /** The position up to which all stored messages were accepted for sending. */
  get cursor(): number {
    return this.#running.cursor;
  }

  resume(): void {
    if (!this.isBlocked || (this.#awaitsWindow && this.#outbox.capacity <= 0)) return;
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
    this.#awaitsWindow = this.isBlocked && this.#outbox.capacity <= 0;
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

  /**
   * Does nothing, and is never called. If the topic is deleted, the subscription instead applies its
   * scheduled change to an empty filter set, which ends the replay.
   */
  topicDeleted(): void {}

  failed(error: unknown): void {
    this.#options.onFailed(error);
  }
}
