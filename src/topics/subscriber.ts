/**
 * The contract between fan-out and the protocols. A subscriber is a filter set plus a cursor over the committed stream; its
 * protocol server provides a sink, which takes batches while it is writable and resumes the subscription once it has drained.
 */
import type { StoredMessage } from "../state-machine/effects.js";
import type { FilterSet } from "./filter-set.js";

/** Turns a batch into one wire format. One object per format: its identity is the key under which the bytes are shared. */
export interface BatchEncoder<Encoded> {
  encode(messages: readonly StoredMessage[], filters: FilterSet): Encoded;
  /**
   * The messages from index `from` to `to` (excluded) of an encoded batch. A format that can cut its bytes spares subscribers
   * that took a part of a batch (a full window, a full socket) an encoding of their own.
   */
  slice?(encoded: Encoded, from: number, to: number): Encoded;
  /** Whether the bytes are outdated because a message has expired. The batch is then encoded again, once for all. */
  isStale?(encoded: Encoded): boolean;
}

interface Encoding {
  readonly encoder: BatchEncoder<unknown>;
  encoded: unknown;
  /** Of this one and those that follow. */
  readonly count: number;
  readonly next: Encoding | null;
}

/** Messages of one filter set in position order, with the range of positions they stand for; encoded once per format. */
export class DeliveryBatch {
  /** Every matching message above `after` ... */
  readonly after: number;
  /** ... and up to here is in `messages`. */
  readonly through: number;
  readonly messages: readonly StoredMessage[];
  readonly filters: FilterSet;
  /**
   * Set for a page of a persistent session's backlog, which may lack QoS 0 messages and so serves no other
   * subscriber. It estimates how many were left out.
   */
  skipped: number | null = null;
  /** A list, because most batches are encoded in one format and none in more than a few. */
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

  /** The batch in one format; the same object for every subscriber of that format, as long as it is not stale. */
  encodedBy<Encoded>(encoder: BatchEncoder<Encoded>): Encoded {
    const known = this.#known(encoder);
    if (known !== undefined) return known;
    const encoded = this.#cut(encoder) ?? encoder.encode(this.messages, this.filters);
    const stale = this.#encodingBy(encoder);
    if (stale !== null) stale.encoded = encoded;
    else this.#encodings = { encoder, encoded, count: this.encodings + 1, next: this.#encodings };
    return encoded;
  }

  /** The part above `after` and up to `through`, both within the batch's range. Keeps the whole batch alive. */
  part(after: number, through: number): DeliveryBatch {
    const from = indexAbove(this.messages, after);
    const to = indexAbove(this.messages, through);
    const cutFrom = { whole: this.#cutFrom?.whole ?? this, from: (this.#cutFrom?.from ?? 0) + from };
    return new DeliveryBatch(this.filters, this.messages.slice(from, to), after, through, cutFrom);
  }

  /** Slices the encoding of the whole batch, if that is cached and the format allows it. */
  #cut<Encoded>(encoder: BatchEncoder<Encoded>): Encoded | undefined {
    if (this.#cutFrom === null || encoder.slice === undefined) return undefined;
    const { whole, from } = this.#cutFrom;
    const encoded = whole.#known(encoder);
    if (encoded === undefined) return undefined;
    return encoder.slice(encoded, from, from + this.messages.length);
  }

  /** The cached encoding, unless it is stale. */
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

/** The protocol's end of a subscription. All calls come on the event loop, none while another is running or `subscribe` has not returned. */
export interface SubscriberSink {
  /** Node sends its bytes only after the turn that wrote them, as for HTTP/2. The pacing of flushes counts that time too. */
  readonly writesLater?: boolean;
  /** Up to this position the sink drops what it would deliver at QoS 0, so those messages need not be read. */
  readonly backlogThrough?: number;
  /** About this many of those messages, up to this position, were skipped. */
  skipped?(messages: number, through: number): void;
  /**
   * Takes all or the beginning of a batch and returns the last position taken (`batch.through` for all, `batch.after`
   * for nothing). The rest is offered again after `Subscription.resume()`.
   */
  deliver(batch: DeliveryBatch): number;
  /** Whether `deliver` would take something. Once false, the sink calls `Subscription.resume()` when it is true again. */
  isWritable(): boolean;
  /**
   * Retention trimmed matching messages above `after` and up to `resumedAt`; messages that other topics still keep in
   * that range follow. Called once per trim, before the first affected batch.
   */
  gap(after: number, resumedAt: number): void;
  /** The cursor is here now, with or without a batch. */
  moved?(cursor: number): void;
  /** The one exact topic that this subscription is about was deleted. No call follows. */
  topicDeleted(): void;
  /** Reading the store failed, or a method of the sink threw; the protocol server closes the connection. No call follows. */
  failed(error: unknown): void;
}

/** A running subscription. */
export interface Subscription {
  /** Every matching message up to this position was handed to the sink, or announced as a gap. */
  readonly cursor: number;
  /** Replaying from memory or from the store instead of being served live. */
  readonly behind: boolean;
  /** The sink became writable again. */
  resume(): void;
  /**
   * Uses other filters for positions above the present head. If a subscriber that is behind changes very often, a
   * change may apply slightly earlier.
   */
  change(filters: FilterSet): void;
  /** Replaces the cursor, the filters and all pending changes, none of which is merged. Must not be called from `deliver`. */
  follow(way: FilterWay): void;
  /** No call to the sink follows. May be called from any method of the sink. */
  close(): void;
}

/** From a position on, other filters. */
export interface FilterChange {
  readonly at: number;
  /** Read only when the subscriber reaches `at`, so it may be a lazy getter. */
  readonly filters: FilterSet;
}

/** The filters above `after` and their later changes, which are ascending, above `after` and not above the head. */
export interface FilterWay {
  readonly after: number;
  readonly filters: FilterSet;
  readonly changes: readonly FilterChange[];
}

export interface SubscribeRequest {
  readonly filters: FilterSet;
  readonly sink: SubscriberSink;
  /** Starts after this position (0: from the earliest that is kept); `null` starts live, after the present head. */
  readonly after: number | null;
  /** As in `FilterWay`. For a session whose cursor lies before its latest subscription changes. */
  readonly changes?: readonly FilterChange[];
}
