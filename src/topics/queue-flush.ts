/**
 * Delivers the messages that were taken from a `TopicBroker`'s queue to its live subscribers. It serves one
 * subscriber at a time, so that the caller can pause and yield to the event loop.
 */
import { bodyBytes, type StoredMessage } from "../state-machine/message.ts";
import type { FilterSet } from "./filter-set.ts";
import type { BatchCache, RecentBatches } from "./recent-batches.ts";
import { DeliveryBatch } from "./subscriber.ts";

interface Reader {
  take(batch: DeliveryBatch): void;
}

/** The part of a `TopicBroker` that a flush uses. */
export interface FlushedBroker {
  readonly filters: FilterSet;
  readonly cache: BatchCache;
  readonly members: { readonly size: number };
  readonly live: Iterable<Reader> & { readonly size: number; readonly lone: Reader | undefined };
  readonly hasManyMembers: boolean;
  flushedThrough: number;
}

/** The part of the `Flusher` that a flush uses. */
interface FlushContext {
  readonly options: { readonly limits: Readonly<Record<"flushBytesMax" | "flushMessagesMax", number>> };
  readonly recent: RecentBatches;
  readonly publishedThrough: number;
}

/** One flush of a queue. It is not a generator, because that would allocate a kilobyte for each flush. */
export class QueueFlush {
  /** When the oldest message was queued, or `null` if no subscriber was live when the flush began. */
  readonly awaitedSinceMs: number | null;
  readonly #broker: FlushedBroker;
  readonly #context: FlushContext;
  readonly #queue: readonly StoredMessage[];
  /** The stream position at which the last batch ends. */
  readonly #through: number;
  /**
   * Whether the messages far exceed the limits of one batch, and so are split into several. That can happen
   * because all messages of a Raft log entry are queued at once.
   */
  readonly #isLarge: boolean;
  /** The index of the first message that is not in a batch yet. */
  #next = 0;
  #isCachedEarly = false;
  #batch: DeliveryBatch;
  /** The subscribers that have yet to receive the current batch: either a single one, or an iterator. */
  #loneReader: Reader | undefined;
  #readers: Iterator<Reader, undefined> | null = null;

  constructor(
    broker: FlushedBroker,
    context: FlushContext,
    queue: readonly StoredMessage[],
    queueBytes: number,
    queuedSinceMs: number,
  ) {
    const { flushBytesMax, flushMessagesMax } = context.options.limits;
    this.awaitedSinceMs = broker.live.size > 0 ? queuedSinceMs : null;
    this.#broker = broker;
    this.#context = context;
    this.#queue = queue;
    this.#through = context.publishedThrough;
    this.#isLarge = queueBytes > 2 * flushBytesMax || queue.length > 2 * flushMessagesMax;
    this.#batch = this.#beginBatch();
  }

  /** Delivers one batch to one subscriber. Returns false instead if the flush is complete. */
  step(): boolean {
    for (;;) {
      const reader = this.#loneReader ?? this.#readers?.next().value;
      this.#loneReader = undefined;
      if (reader !== undefined) {
        reader.take(this.#batch);
        return true;
      }
      this.#endBatch();
      if (this.#next === this.#queue.length) return false;
      this.#batch = this.#beginBatch();
    }
  }

  #beginBatch(): DeliveryBatch {
    const broker = this.#broker;
    const messages = this.#isLarge ? this.#messagesWithinLimits() : this.#queue;
    this.#next += messages.length;
    const following = this.#queue[this.#next];
    const through = following === undefined ? this.#through : following.position - 1;
    const batch = new DeliveryBatch(broker.filters, messages, broker.flushedThrough, through);
    broker.flushedThrough = through;
    // With many subscribers, cache the batch before delivering it. Delivery may yield to the event loop
    // partway, and a subscriber that is catching up may need the batch meanwhile.
    this.#isCachedEarly = broker.hasManyMembers;
    if (this.#isCachedEarly) broker.cache.add(batch, 0, this.#context.recent);
    this.#loneReader = broker.live.lone;
    this.#readers = this.#loneReader === undefined ? broker.live[Symbol.iterator]() : null;
    return batch;
  }

  #endBatch(): void {
    const { cache, members, live } = this.#broker;
    if (this.#isCachedEarly) cache.reweigh(this.#batch);
    else if (members.size > live.size) cache.add(this.#batch, 0, this.#context.recent);
  }

  /** Returns as many of the remaining messages as fit into one batch, and at least one. */
  #messagesWithinLimits(): readonly StoredMessage[] {
    const { flushBytesMax, flushMessagesMax } = this.#context.options.limits;
    const from = this.#next;
    let end = from;
    let bytes = 0;
    for (let message = this.#queue[end]; message !== undefined; message = this.#queue[end]) {
      bytes += bodyBytes(message);
      if (end > from && (bytes > flushBytesMax || end - from >= flushMessagesMax)) break;
      end += 1;
    }
    return this.#queue.slice(from, end);
  }
}
