/**
 * Decides whether and when each message is sent to the client, in how many copies, and with which packet
 * identifiers.
 *
 * A QoS 2 message does not expire once it has been sent (MQTT-4.3.3-7). A persistent session therefore records such
 * a delivery in its in-flight table first. After a reconnect, the recorded messages are resent whatever their expiry,
 * and the others are known to be unsent.
 */
import type { Permissions } from "../../../base/access/permissions.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { OpenExchange } from "../../../state-machine/command.ts";
import type { DropReason } from "../../../state-machine/drops.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { partsOf } from "../../../topics/filter.ts";
import type { FilterSet, Match } from "../../../topics/filter-set.ts";
import type { DeliveryBatch } from "../../../topics/subscriber.ts";
import { currentSession, type DeliveryOptions } from "./context.ts";
import { LIVE } from "./exchange-table.ts";
import type { Exchanges } from "./exchanges.ts";
import type { Outbox } from "./outbox.ts";
import type { SourceProgress } from "./progress.ts";
import { isExpired } from "./publish-encoder.ts";
import { deliveryQosOf } from "./publish-packet.ts";

/**
 * A message that is next in line for a client, with what `Sender` needs to decide whether to send, skip or
 * delay it.
 */
export interface DeliveryOffer {
  /**
   * The tracker that commits this message's acknowledgement to the cluster, or `null` if the acknowledgement
   * is not replicated.
   */
  readonly progress: SourceProgress | null;
  readonly position: number;
  /**
   * The message to send. It is `null` if the message must be skipped, because it was deleted or the client
   * has unsubscribed. `match.qos` then holds the QoS that it would have had.
   */
  readonly message: StoredMessage | null;
  readonly match: Match;
  /** Whether the message is sent with the RETAIN flag, in response to a SUBSCRIBE (MQTT-3.3.1-9). */
  readonly isRetained: boolean;
  /** Whether an earlier connection may already have sent the message. */
  readonly again: boolean;
  /**
   * Says when the message may be sent. If the client reconnects to another node, that node must know what to
   * retransmit. It assumes that messages were sent in the order in which the session got them.
   *
   * - "canonical": send it now, since it keeps to that order.
   * - "noncanonical": it may break that order, so a persistent session first records the delivery through
   *   Raft.
   * - "later": wait, because other messages must go first.
   */
  readonly order: "canonical" | "noncanonical" | "later";
}

/**
 * A batch of up to this many messages is sent one by one if it contains a large payload. Encoding so few
 * messages for each client is cheaper than copying that payload into a buffer for the whole batch.
 */
const FEW_MESSAGES = 16;

export class Sender {
  readonly outbox: Outbox;
  readonly exchanges: Exchanges;
  readonly #options: DeliveryOptions;
  /**
   * The filters and permissions of the last successful check that the client may read its subscribed topics.
   * The check is skipped while both are unchanged.
   */
  #readable: { readonly filters: FilterSet; readonly permissions: Permissions } | null = null;
  #hasLoggedRevoked = false;

  constructor(options: DeliveryOptions, outbox: Outbox, exchanges: Exchanges) {
    this.#options = options;
    this.outbox = outbox;
    this.exchanges = exchanges;
  }

  /**
   * Sends one message to the client, or skips it if it is expired, forbidden or already acknowledged. Returns
   * false if the message has to wait; the caller must then hold back the messages after it too. The packets
   * reach the socket at the next `Outbox.flush`.
   */
  offer(offer: DeliveryOffer): boolean {
    const { progress, position, message, match } = offer;
    if (!this.outbox.isWritable) return false;
    const inflight = progress?.persistedAt(position);
    if (inflight !== undefined) return this.#resend(offer, inflight);
    if (progress?.isDone(position) === true) {
      progress.endDropRun();
      return true;
    }
    if (offer.order === "later") return false;
    const qos = message === null ? match.qos : deliveryQosOf(message, match);
    if (qos > 0 && !this.exchanges.canTrack(progress, offer.again)) return false;
    const obstacle = this.#obstacleTo(message);
    if (obstacle === "not_authorized" && this.#keepsBacklog(progress)) return false;
    if (message === null || obstacle !== null) {
      if (obstacle === "not_authorized" && qos > 0 && !offer.isRetained) this.#countRevoked(progress);
      // An expired retained message is not counted, because it would be counted again for every SUBSCRIBE.
      const isDue = !offer.isRetained && (qos > 0 || progress?.dropsQos0(position) !== true);
      if (obstacle === "expired" && isDue) this.#options.context.metrics.dropped("expired", 1);
      this.#skip(offer, qos, obstacle ?? "removed", !offer.again);
      return true;
    }
    if (qos === 0 && progress?.dropsQos0(position) === true) {
      if (position > progress.offlineAbove) this.#options.context.metrics.dropped("offline", 1);
      return true;
    }
    return this.#send(offer, message, qos);
  }

  /**
   * Sends a batch of messages using PUBLISH packets that were encoded once for all subscribers. Returns how
   * many were sent. The caller must pass the rest to `offer` one by one.
   *
   * Unlike `offer`, this never records a delivery through Raft before sending it. So do not use it for
   * messages that need such a record to be retransmitted, such as those that overtake older ones.
   */
  sendBatch(batch: DeliveryBatch, progress: SourceProgress | null): number {
    const { outbox } = this;
    if (progress?.isNewAbove(batch.after) === false || !outbox.takesSharedBytes) return 0;
    if (!this.#mayRead(batch.filters)) return 0;
    if (isMostlyLarge(batch.messages)) return 0;
    const encoded = outbox.sharedEncoding(batch);
    if (encoded === null || encoded.hasCopies || encoded.packetBytesMax > this.#options.packetBytesMax)
      return 0;
    const leavesOut = encoded.packets < encoded.ends.length;
    // Expired messages are left to `offer`, which counts them.
    if (leavesOut && batch.messages.some((message) => this.#hasExpired(message))) return 0;
    if (progress !== null) {
      const dropsQos0 = encoded.packets > encoded.exchanges.length && progress.dropsQos0(batch.after + 1);
      if (leavesOut || dropsQos0 || progress.isFull) return 0;
      if (encoded.exchanges.some(({ qos }) => this.#mustRecord(progress, qos, false))) return 0;
      if (encoded.exchanges.length > 0) progress.endDropRun();
    }
    return outbox.writeShared(encoded);
  }

  #send(offer: DeliveryOffer, message: StoredMessage, qos: 0 | 1 | 2): boolean {
    const { progress, position, match } = offer;
    const { exchanges, outbox } = this;
    const { level, session } = this.#options;
    // A message that matches several subscriptions can be sent as one PUBLISH for each. Older releases sent
    // only one if the subscriptions had the same Subscription Identifier. Do the same for a retransmission
    // (`again`), since a stored session may have got the original from such a release. An extra PUBLISH could
    // take a packet identifier that is still in use for another message.
    const mayBeSingle = offer.again && match.subscriptionIds.length === 1;
    const copies =
      mayBeSingle || (session.isPersistent && !exchanges.hasInflightTable) ? undefined : match.copies;
    const matches = level === 5 && copies !== undefined ? copies : [match];
    if (qos > 0 && (outbox.capacity <= 0 || !exchanges.hasIdentifiers(matches.length))) return false;
    const isNoncanonical =
      offer.order === "noncanonical" ||
      this.#mustRecord(progress, qos, message.expiresAtMs !== 0) ||
      (qos > 0 && (copies !== undefined || exchanges.isTaken(position)));
    if (isNoncanonical && session.isPersistent && progress !== null && !exchanges.persist(progress))
      return false;
    for (const copy of matches) this.#sendCopy(offer, message, copy);
    return true;
  }

  /**
   * Returns whether a delivery must be saved in the in-flight table because of its QoS. A client holds a QoS 2
   * packet identifier until it gets PUBREL. If the message is removed while the client is offline, only the
   * table can tell the next connection to send that. Other sources of messages have their own records for this,
   * but those do not say whether a message was sent before it expired.
   */
  #mustRecord(progress: SourceProgress | null, qos: 0 | 1 | 2, canExpire: boolean): boolean {
    return qos === 2 && (canExpire || progress?.source === LIVE) && this.exchanges.hasInflightTable;
  }

  #sendCopy(offer: DeliveryOffer, message: StoredMessage, match: Match): void {
    const { progress, position, again } = offer;
    const qos = deliveryQosOf(message, match);
    if (qos === 0 && progress?.dropsQos0(position) === true) return;
    const packetId = qos === 0 ? 0 : this.exchanges.freeIdentifier(position);
    // An in-flight table lists every QoS 2 message with an expiry that an earlier connection has sent.
    const mayBeHeld = again && qos === 2 && !this.exchanges.hasInflightTable;
    const packet = this.outbox.encode(message, match, offer.isRetained, packetId, mayBeHeld);
    if (packet === null) {
      // Another copy of the message may be small enough.
      const isCertain = !again && match === offer.match;
      // An earlier connection may have received a retained message, or one from a shared subscription's backlog.
      this.#options.onTooLarge?.(
        message,
        isCertain && !offer.isRetained && (progress?.source ?? LIVE) === LIVE,
      );
      this.#skip(offer, qos, "packet_too_large", isCertain);
      return;
    }
    if (qos !== 0) {
      progress?.endDropRun();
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

  /**
   * Retransmits a message that an earlier connection left unacknowledged (MQTT-4.4.0-1). `inflight` holds the
   * original packet identifier and QoS of each copy that was sent.
   */
  #resend(
    { progress, position, message, match, isRetained }: DeliveryOffer,
    inflight: readonly OpenExchange[],
  ): boolean {
    if (this.outbox.capacity <= 0) return false;
    const found = this.#obstacleTo(message);
    if (found === "not_authorized" && this.#keepsBacklog(progress)) return false;
    if (found === "not_authorized" && !isRetained) this.#countRevoked(progress);
    if (found === "expired" && inflight.some(({ qos }) => qos === 1))
      this.#options.context.metrics.dropped("expired", 1);
    progress?.endDropRun();
    for (const exchange of inflight) {
      const { packetId, qos } = exchange;
      const obstacle = found === "expired" && qos === 2 ? null : found;
      const packet =
        message !== null && obstacle === null
          ? this.outbox.encode(message, matchOf(exchange, match), isRetained, packetId, qos === 2)
          : null;
      if (packet === null && message !== null && obstacle === null)
        this.#options.onTooLarge?.(message, false);
      if (packet === null) this.exchanges.reporter.abandon(exchange, obstacle ?? "packet_too_large");
      else this.outbox.add(packet, packetId, true);
    }
    progress?.resent(position);
    return true;
  }

  #skip(
    { progress, position, again }: DeliveryOffer,
    qos: 0 | 1 | 2,
    reason: DropReason,
    isCertain: boolean,
  ): void {
    if (progress === null || qos === 0) return;
    this.exchanges.reporter.dropped({ source: progress.source, position }, reason, isCertain);
    const mayBeHeld = again && qos === 2 && !(reason === "expired" && this.exchanges.hasInflightTable);
    this.exchanges.skip(progress, position, mayBeHeld);
  }

  /**
   * Returns whether the client may read every topic that `filters` match. Filters are checked at SUBSCRIBE,
   * but a permission may be revoked while the client is still catching up with its old filters.
   */
  #mayRead(filters: FilterSet): boolean {
    const { permissions } = this.#options.access;
    if (
      permissions.isAdmin ||
      (this.#readable?.filters === filters && this.#readable.permissions === permissions)
    )
      return true;
    if (!permissions.mayReadAll(this.#unchecked(filters, permissions), filters.except)) return false;
    this.#readable = { filters, permissions };
    return true;
  }

  /** Returns the filters that the last successful check of permissions did not cover. */
  #unchecked(filters: FilterSet, permissions: Permissions): readonly string[] {
    const checked = this.#readable?.permissions === permissions ? this.#readable.filters : null;
    const edits = checked?.except === filters.except ? filters.editsSince(checked) : null;
    if (edits === null) return filters.filters.map(({ filter }) => filter);
    return edits.flatMap(({ filter }) => (filter === undefined ? [] : partsOf(filter)));
  }

  /**
   * Returns whether a persistent session's messages wait for a permission instead of being skipped. They do while it
   * may read none of its filters, as happens between a revocation and the grant that replaces it.
   */
  #keepsBacklog(progress: SourceProgress | null): boolean {
    const session = currentSession(this.#options);
    if (progress === null || progress.isShared || !session?.activeCount) return false;
    const { permissions } = this.#options.access;
    return session.subscriptions.every(
      ({ filter, until }) => Number.isFinite(until) || permissions.within(filter)?.length === 0,
    );
  }

  /** Counts a message that is skipped for lack of a permission. A shared subscription makes a dead letter of it. */
  #countRevoked(progress: SourceProgress | null): void {
    if (progress?.isShared === true) return;
    const { context, clientId } = this.#options;
    context.metrics.dropped("revoked", 1);
    if (!this.#hasLoggedRevoked)
      context.logger.warn({ clientId }, "a subscriber missed messages of revoked topics");
    this.#hasLoggedRevoked = true;
  }

  /** Returns why a message must not be sent, or `null` if it may be. */
  #obstacleTo(message: StoredMessage | null): DropReason | null {
    if (message === null) return "removed";
    if (!this.#options.access.permissions.mayRead(message.topic.name)) return "not_authorized";
    return this.#hasExpired(message) ? "expired" : null;
  }

  #hasExpired(message: StoredMessage): boolean {
    return message.expiresAtMs !== 0 && isExpired(message, this.#options.context.broker.nowMs());
  }
}

/**
 * Returns whether a batch has few messages and at least one large payload. Such messages are better sent one
 * by one, which lets all subscribers share the payload's buffer. Encoding them as a batch would copy the
 * payload for each distinct set of topic filters, and often every subscriber has a different set.
 */
function isMostlyLarge(messages: readonly StoredMessage[]): boolean {
  return messages.length <= FEW_MESSAGES && messages.some(isLarge);
}

function isLarge({ payload }: StoredMessage): boolean {
  return payload.length >= limits.sharedPayloadBytesMin;
}

/**
 * Returns `match` with the QoS and Subscription Identifier with which an in-flight message was originally
 * sent.
 */
function matchOf({ qos, subscriptionId }: OpenExchange, match: Match): Match {
  if (subscriptionId === null) return { ...match, qos };
  const copy = match.copies?.find(({ subscriptionIds: [id = 0] }) => id === subscriptionId) ?? match;
  return { ...copy, qos, subscriptionIds: subscriptionId === 0 ? [] : [subscriptionId] };
}
