/**
 * Reads past messages for a SUBSCRIBE that asked for them. The request is served like a subscriber that has
 * fallen behind: messages are read from the store no faster than the client receives them. Delivering newly
 * published messages to other clients has priority.
 */
import type { StoredMessage } from "../../../state-machine/message.ts";
import { FilterSet } from "../../../topics/filter-set.ts";
import type { DeliveryBatch, SubscriberSink, Subscription } from "../../../topics/subscriber.ts";
import type { DeliveryOptions } from "./context.ts";
import { reportGap } from "./lost.ts";
import type { Outbox } from "./outbox.ts";

export interface ReplayRange {
  readonly filters: FilterSet;
  /**
   * The replay starts with the first message after this stream position. It must be less than `through`, the
   * position at which the replay ends.
   */
  readonly after: number;
  readonly through: number;
  /**
   * Whether this continues a replay of past messages that was interrupted, for example by a reconnect. If so,
   * messages that retention has deleted meanwhile are reported as lost. A new replay simply starts at the
   * oldest requested message that is still stored.
   */
  readonly isBegun: boolean;
  /** Tries to send a message to the client. Returns false if the message has to wait. */
  readonly offer: (message: StoredMessage) => boolean;
  /**
   * Called each time the replay has read more past messages, so that its owner can check how far it has got.
   */
  readonly moved: () => void;
}

const NO_FILTERS = new FilterSet([]);
/**
 * The maximum number of history messages to send in one step. Each is encoded for this client alone, so
 * sending a whole page at once would block the event loop.
 */
const MESSAGES_PER_STEP = 256;

export class ReplayReader implements SubscriberSink {
  /** Whether reading past messages for the client is suspended until `resume` is called. */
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

  /**
   * The stream position that the replay has reached. Every matching message up to it has been sent, queued or
   * skipped.
   */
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
   * Does nothing. The `SubscriberSink` interface requires this method, but it is never called here: deleting
   * the topic simply ends a replay of past messages.
   */
  topicDeleted(): void {}

  failed(error: unknown): void {
    this.#options.onFailed(error);
  }
}
