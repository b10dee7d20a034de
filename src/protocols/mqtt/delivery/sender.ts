/** Decides about each message that a source has for the client: whether it goes, when, how often, and under which packet identifiers. */
import type { Rights } from "../../../base/access/rights.js";
import { limits } from "../../../base/limits/limits.js";
import type { OpenExchange } from "../../../state-machine/command.js";
import type { StoredMessage } from "../../../state-machine/effects.js";
import type { FilterSet, Match } from "../../../topics/filter-set.js";
import type { DeliveryBatch } from "../../../topics/subscriber.js";
import type { DeliveryOptions } from "./context.js";
import type { Exchanges } from "./exchanges.js";
import type { Outbox } from "./outbox.js";
import type { Progress } from "./progress.js";
import { isExpired } from "./publish-encoder.js";
import { qosOf } from "./publish-packet.js";

/** The next message of a source. */
export interface Offer {
  /** `null` when the replicated state keeps nothing of the source. */
  readonly progress: Progress | null;
  readonly position: number;
  /** `null` when the message is gone or no longer wanted; `match` then has the QoS at which it would have been sent. */
  readonly message: StoredMessage | null;
  readonly match: Match;
  /** Sent with RETAIN, in answer to a SUBSCRIBE (MQTT-3.3.1-9). */
  readonly isRetained: boolean;
  /** An earlier connection may have sent the message. */
  readonly again: boolean;
  /** "noncanonical": a node that resumes the session might send it at another place. "later": another source has to go first. */
  readonly order: "canonical" | "noncanonical" | "later";
}

/** Encoding this many messages for one client costs less than copying a large payload. */
const FEW_MESSAGES = 16;

export class Sender {
  readonly outbox: Outbox;
  readonly exchanges: Exchanges;
  readonly #options: DeliveryOptions;
  /** The last filters that were found wholly readable. */
  #readable: { readonly filters: FilterSet; readonly rights: Rights } | null = null;

  constructor(options: DeliveryOptions, outbox: Outbox, exchanges: Exchanges) {
    this.#options = options;
    this.outbox = outbox;
    this.exchanges = exchanges;
  }

  /** False when the message has to wait, and its source with it. Packets are written by the outbox's next `flush`. */
  offer(offer: Offer): boolean {
    const { progress, position, message, match } = offer;
    if (!this.outbox.isWritable) return false;
    const inflight = progress?.persistedAt(position);
    if (inflight !== undefined) return this.#resend(offer, inflight);
    if (progress?.isDone(position) === true) return true;
    if (offer.order === "later") return false;
    const qos = message === null ? match.qos : qosOf(message, match);
    if (qos > 0 && !this.exchanges.hasPlace(progress, offer.again)) return false;
    if (!this.#canGo(message)) {
      this.#passOver(offer, qos);
      return true;
    }
    if (qos === 0 && progress?.dropsQos0(position) === true) {
      if (position > progress.offlineAbove) this.#options.context.metrics.dropped("offline", 1);
      return true;
    }
    return this.#send(offer, message, qos);
  }

  /**
   * The fast path for live messages that are all canonical deliveries: writes the bytes that every subscriber shares. Returns how many messages
   * were sent; the caller offers the rest one by one.
   */
  sendBatch(batch: DeliveryBatch, progress: Progress | null): number {
    const { outbox } = this;
    if (progress?.isNewAbove(batch.after) === false || !outbox.takesSharedBytes) return 0;
    if (!this.#mayRead(batch.filters)) return 0;
    if (isMostlyLarge(batch.messages)) return 0;
    const encoded = batch.encodedBy(outbox.encoder);
    if (encoded.hasCopies || encoded.packetBytesMax > this.#options.packetBytesMax) return 0;
    if (progress !== null) {
      const leavesOut = encoded.packets < encoded.ends.length;
      const dropsQos0 = encoded.packets > encoded.ids.length && progress.dropsQos0(batch.after + 1);
      if (leavesOut || dropsQos0 || progress.isFull) return 0;
    }
    return outbox.writeShared(encoded);
  }

  #send(offer: Offer, message: StoredMessage, qos: 0 | 1 | 2): boolean {
    const { progress, position, match } = offer;
    const { exchanges, outbox } = this;
    const { level, session } = this.#options;
    // An older release sent one packet for equal identifiers. A further copy could take a packet identifier that the client still holds.
    const mayBeSingle = offer.again && match.subscriptionIds.length === 1;
    const copies = mayBeSingle || (session.isKept && !exchanges.hasInflightTable) ? undefined : match.copies;
    const matches = level === 5 && copies !== undefined ? copies : [match];
    if (qos > 0 && (outbox.room <= 0 || !exchanges.hasIdentifiers(matches.length))) return false;
    const isNoncanonical =
      offer.order === "noncanonical" || (qos > 0 && (copies !== undefined || exchanges.isTaken(position)));
    if (isNoncanonical && session.isKept && progress !== null && !exchanges.persist(progress)) return false;
    for (const copy of matches) this.#sendCopy(offer, message, copy);
    return true;
  }

  #sendCopy(offer: Offer, message: StoredMessage, match: Match): void {
    const { progress, position, again } = offer;
    const qos = qosOf(message, match);
    if (qos === 0 && progress?.dropsQos0(position) === true) return;
    const packetId = qos === 0 ? 0 : this.exchanges.freeIdentifier(position);
    const packet = this.outbox.encode(message, match, offer.isRetained, packetId);
    if (packet === null) {
      this.#passOver(offer, qos);
      return;
    }
    if (qos !== 0) {
      const [first = 0, second] = match.subscriptionIds;
      const subscriptionId = second === undefined ? first : null;
      this.exchanges.open({
        source: progress?.source ?? 0,
        position,
        packetId,
        qos,
        subscriptionId,
        received: false,
      });
      if (again) progress?.sentAgain();
    }
    this.outbox.add(packet, packetId, again);
  }

  /** Persisted exchanges go on as they were begun (MQTT-4.4.0-1). */
  #resend(
    { progress, position, message, match, isRetained }: Offer,
    inflight: readonly OpenExchange[],
  ): boolean {
    if (this.outbox.room <= 0) return false;
    for (const exchange of inflight) {
      const { packetId } = exchange;
      const packet = this.#canGo(message)
        ? this.outbox.encode(message, matchOf(exchange, match), isRetained, packetId)
        : null;
      if (packet === null) this.exchanges.reporter.abandon(exchange);
      else this.outbox.add(packet, packetId, true);
    }
    progress?.resent(position);
    return true;
  }

  #passOver({ progress, position, again }: Offer, qos: 0 | 1 | 2): void {
    if (progress !== null && qos > 0) this.exchanges.passOver(progress, position, again && qos === 2);
  }

  /** False only for a backlog from before a revocation: subscriptions are narrowed from its position on. */
  #mayRead(filters: FilterSet): boolean {
    const { rights } = this.#options.access;
    if (rights.isAdmin || (this.#readable?.filters === filters && this.#readable.rights === rights))
      return true;
    if (!rights.mayReadAll(filters.filters.map(({ filter }) => filter))) return false;
    this.#readable = { filters, rights };
    return true;
  }

  #canGo(message: StoredMessage | null): message is StoredMessage {
    return (
      message !== null &&
      this.#options.access.rights.mayRead(message.topic.name) &&
      (message.expiresAtMs === 0 || !isExpired(message, this.#options.context.broker.nowMs()))
    );
  }
}

/**
 * Whether a batch is better sent message by message. Encoding it would copy a large payload for each set of
 * filters, and the devices of a fleet usually have a filter of their own beside the common one.
 */
function isMostlyLarge(messages: readonly StoredMessage[]): boolean {
  return (
    messages.length <= FEW_MESSAGES &&
    messages.some(({ payload }) => payload.length >= limits.sharedPayloadBytesMin)
  );
}

/** The part of a match that a persisted exchange was begun for. */
function matchOf({ qos, subscriptionId }: OpenExchange, match: Match): Match {
  if (subscriptionId === null) return { ...match, qos };
  const copy = match.copies?.find(({ subscriptionIds: [id = 0] }) => id === subscriptionId) ?? match;
  return { ...copy, qos, subscriptionIds: subscriptionId === 0 ? [] : [subscriptionId] };
}
