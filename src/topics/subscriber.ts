/**
 * The interfaces between message delivery and the protocol servers, such as MQTT and HTTP.
 *
 * A subscription consists of topic filters and a cursor in the stream of committed messages. For each, the
 * protocol server provides a `SubscriberSink`, which writes batches of messages to the client. When the
 * connection is full, delivery pauses until the server calls `Subscription.resume`.
 */
import type { StoredMessage } from "../state-machine/message.ts";
import type { FilterSet } from "./filter-set.ts";

/**
 * Encodes a batch in one wire format. Use a single object per format, because it is the key under which
 * encoded bytes are cached and shared.
 */
export interface BatchEncoder<Encoded> {
  encode(messages: readonly StoredMessage[], filters: FilterSet): Encoded;
  /**
   * Returns the messages from index `from` up to, but excluding, `to` of an encoded batch. This avoids
   * encoding again for a subscriber that accepted only part of a batch because its in-flight window or socket
   * was full.
   */
  slice?(encoded: Encoded, from: number, to: number): Encoded;
  /**
   * Returns whether an encoding is outdated because a message has expired. The batch is then encoded again,
   * once for all subscribers.
   */
  isStale?(encoded: Encoded): boolean;
}

interface Encoding {
  readonly encoder: BatchEncoder<unknown>;
  encoded: unknown;
  /**
   * The number of entries in this linked list, counting this one and those after it. The list has an entry
   * for each wire format in which a batch of messages has been encoded.
   */
  readonly count: number;
  readonly next: Encoding | null;
}

/**
 * The messages that match one filter set within a range of positions, in position order. A batch is encoded
 * once per wire format.
 */
export class DeliveryBatch {
  /** The exclusive start of the range of positions that the batch covers. */
  readonly after: number;
  /**
   * The inclusive end of the batch's range of positions. Every matching message in the range is in
   * `messages`.
   */
  readonly through: number;
  readonly messages: readonly StoredMessage[];
  readonly filters: FilterSet;
  /**
   * The estimated number of QoS 0 messages that were left out of this batch, or `null` if the batch is
   * complete. They may be left out when reading what a session missed while offline. Other subscribers need
   * those messages, and so must not be given such a batch.
   */
  skipped: number | null = null;
  /**
   * The cached encodings. A linked list suffices, because most batches are encoded in one format and none in
   * more than a few.
   */
  #encodings: Encoding | null = null;
  readonly #cutFrom: { readonly whole: DeliveryBatch; readonly from: number } | null;

  constructor(
    filters: FilterSet,
    messages: readonly StoredMessage[],
    after: number,
    through: number,
    cutFrom: { readonly whole: DeliveryBatch; readonly from: number } | null = null,
  ) {
    this.filters = filters;
    this.messages = messages;
    this.after = after;
    this.through = through;
    this.#cutFrom = cutFrom;
  }

  /** The number of cached encodings. */
  get encodings(): number {
    return this.#encodings?.count ?? 0;
  }

  /**
   * Returns the batch in the encoder's format. The result is cached and shared by all subscribers of that
   * format until it is stale.
   */
  encodedBy<Encoded>(encoder: BatchEncoder<Encoded>): Encoded {
    const known = this.#known(encoder);
    if (known !== undefined) return known;
    const encoded = this.#cut(encoder) ?? encoder.encode(this.messages, this.filters);
    const stale = this.#encodingBy(encoder);
    if (stale !== null) stale.encoded = encoded;
    else this.#encodings = { encoder, encoded, count: this.encodings + 1, next: this.#encodings };
    return encoded;
  }

  /**
   * Returns the part above `after` and up to `through`, which must both be within the batch's range. The part
   * keeps the whole batch in memory.
   */
  part(after: number, through: number): DeliveryBatch {
    const from = indexAbove(this.messages, after);
    const to = indexAbove(this.messages, through);
    const cutFrom = { whole: this.#cutFrom?.whole ?? this, from: (this.#cutFrom?.from ?? 0) + from };
    return new DeliveryBatch(this.filters, this.messages.slice(from, to), after, through, cutFrom);
  }

  /**
   * If this batch is part of a larger one, returns its encoded form as a slice of the larger batch's cached
   * encoding. Returns `undefined` if there is no such encoding, or the wire format cannot be sliced.
   */
  #cut<Encoded>(encoder: BatchEncoder<Encoded>): Encoded | undefined {
    if (this.#cutFrom === null || encoder.slice === undefined) return undefined;
    const { whole, from } = this.#cutFrom;
    const encoded = whole.#known(encoder);
    if (encoded === undefined) return undefined;
    return encoder.slice(encoded, from, from + this.messages.length);
  }

  /**
   * Returns this batch as `encoder` encoded it earlier. Returns `undefined` if it has not done so, or if the
   * result is stale because a message has expired since.
   */
  #known<Encoded>(encoder: BatchEncoder<Encoded>): Encoded | undefined {
    const known = this.#encodingBy(encoder)?.encoded as Encoded | undefined;
    return known === undefined || encoder.isStale?.(known) === true ? undefined : known;
  }

  #encodingBy(encoder: BatchEncoder<unknown>): Encoding | null {
    let encoding = this.#encodings;
    while (encoding !== null && encoding.encoder !== encoder) encoding = encoding.next;
    return encoding;
  }
}

/** Index of the first message above a position; the length when there is none. */
function indexAbove(messages: readonly StoredMessage[], position: number): number {
  let low = 0;
  let high = messages.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((messages[middle]?.position ?? 0) > position) high = middle;
    else low = middle + 1;
  }
  return low;
}

/**
 * The receiving end of a subscription, which a protocol server implements. Its methods are called on the
 * event loop, never reentrantly and never before `subscribe` has returned.
 */
export interface SubscriberSink {
  /**
   * Whether Node.js sends this subscriber's bytes only after the delivery code has returned, as with HTTP/2.
   * The time for sending is then added to the measured cost of delivery, which determines how long messages
   * are batched.
   */
  readonly writesLater?: boolean;
  /**
   * The last position of the messages that a persistent session missed while it was offline. Up to it, the
   * session discards messages that it would receive at QoS 0, so they need not be read from the store.
   */
  readonly backlogThrough?: number;
  /**
   * Tells a reconnected session roughly how many QoS 0 messages up to the position `through` were left out,
   * because they were published while it was offline.
   */
  skipped?(messages: number, through: number): void;
  /**
   * Delivers a batch, of which the sink may accept only the beginning. Returns the last position accepted:
   * `batch.through` for all, or `batch.after` for nothing. The rest is offered again after
   * `Subscription.resume()`.
   */
  deliver(batch: DeliveryBatch): number;
  /**
   * Returns whether `deliver` would accept any message. After returning false, the sink must call
   * `Subscription.resume()` when it is writable again.
   */
  isWritable(): boolean;
  /**
   * Returns false while delivered messages are still on their way to the client. Latest-value delivery polls
   * this before it chooses the next messages, so that they do not grow old in a buffer.
   */
  isDrained?(): boolean;
  /**
   * Tells the subscriber that it has missed messages above the position `after` and up to `resumedAt`,
   * because retention removed them. Called once per removal, before the first affected batch. Messages of
   * other topics in that range may still follow.
   */
  gap(after: number, resumedAt: number): void;
  /** Reports the subscription's current cursor, which can advance even if no message was delivered. */
  moved?(cursor: number): void;
  /** Reports that the topic of a single-topic subscription was deleted. The sink is not called again. */
  topicDeleted(): void;
  /**
   * Reports that a store read failed or a method of the sink threw. The protocol server must close the
   * connection. The sink is not called again.
   */
  failed(error: unknown): void;
}

/** A running subscription. */
export interface Subscription {
  /**
   * The stream position that the subscriber has reached. Every matching message up to it was either delivered
   * or reported as missed.
   */
  readonly cursor: number;
  /** Whether the subscription is catching up from memory or the store, instead of receiving messages live. */
  readonly behind: boolean;
  /** Resumes delivery. The sink calls this when it has become writable again. */
  resume(): void;
  /**
   * Changes the filters for all messages published from now on. If a subscriber that is behind changes its
   * filters very often, a change may apply to slightly earlier messages too.
   */
  change(filters: FilterSet): void;
  /**
   * Restarts the subscription at the position `timeline.after`, with the topic filters and later filter
   * changes in `timeline`. Each change applies at exactly its position, however many there are. Must not be
   * called from `SubscriberSink.deliver`.
   */
  follow(timeline: FilterTimeline): void;
  /**
   * Closes the subscription, after which the sink is not called again. May be called from any method of the
   * sink.
   */
  close(): void;
}

/** A change of a subscription's filters, which applies to the positions above `at`. */
export interface FilterChange {
  readonly at: number;
  /** The new filters. They are read only when the subscriber reaches `at`, so this may be a lazy getter. */
  readonly filters: FilterSet;
  /**
   * Returns the change after this one, which is then left out of the list of changes. That saves copying a long
   * list. Only the last change of a list may have this method, and latest-value delivery ignores it.
   */
  following?(): FilterChange | undefined;
}

/**
 * The history of a subscription's topic filters, so that replayed messages are matched against the filters of
 * their time.
 *
 * `filters` applies after the position `after`, and each of `changes` takes over at a later position. Those
 * positions must be ascending, and not beyond the newest message.
 */
export interface FilterTimeline {
  readonly after: number;
  readonly filters: FilterSet;
  readonly changes: readonly FilterChange[];
}

export interface SubscribeRequest {
  readonly filters: FilterSet;
  readonly sink: SubscriberSink;
  /**
   * The position after which delivery starts. 0 starts at the oldest stored message, and `null` delivers only
   * new messages.
   */
  readonly after: number | null;
  /**
   * The positions during the replay at which other filters take over from `filters`, in ascending order. Used
   * for a session that changed its subscriptions while older messages were still undelivered.
   */
  readonly changes?: readonly FilterChange[];
  /**
   * The interval of latest-value delivery (conflation). If it is set, the subscriber receives only the newest
   * message of each topic that changed after its cursor, at most once per interval and in position order.
   */
  readonly latestMs?: number | undefined;
}
