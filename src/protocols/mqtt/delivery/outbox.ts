/**
 * Writes outgoing packets to one MQTT client's socket, in order. Messages normally reach this file only when
 * they can be sent. A packet is queued here in two cases:
 *
 * - It must wait for a Raft commit.
 * - It is an extra copy of a message for another matching subscription, and flow control blocks it.
 */

import { append, dropFirst, EMPTY } from "../../../../common/lists.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { Match } from "../../../topics/filter-set.ts";
import type { DeliveryBatch } from "../../../topics/subscriber.ts";
import { encodeAck } from "../packets/acknowledgement.ts";
import { PacketType } from "../packets/protocol.ts";
import { Reason } from "../packets/reason-codes.ts";
import { CongestionWindow, needsCongestionWindow } from "./congestion-window.ts";
import type { DeliveryOptions, Pump } from "./context.ts";
import { ExchangeTable } from "./exchange-table.ts";
import { type EncodedPublishes, endOfWrite, type PublishEncoder, packetsIn } from "./publish-encoder.ts";
import { markDuplicate } from "./publish-packet.ts";
import { StreamWindow } from "./stream-window.ts";
import { TopicAliases } from "./topic-aliases.ts";

/** The first byte of PUBREL, including its required flags (MQTT 5.0, 3.6). */
const PUBREL = 0x62;
const PUBREL_BYTES = 4;

/** The number of bytes at which batched packets are written to the socket. */
const GATHERED_BYTES_MAX = 65_536;
const NO_BYTES = new Uint8Array(0);

/**
 * An encoded PUBLISH packet. The payload is separate from the header, so that all copies of a message share
 * it until they are written.
 */
export interface Packet {
  readonly head: Buffer;
  readonly payload: Uint8Array;
  readonly length: number;
  /**
   * When the message expires, so that the packet can be dropped if it waits too long. It is 0 if the message
   * never expires or the packet does not have to be queued.
   */
  readonly expiresAtMs: number;
}

interface Queued {
  readonly packet: Packet;
  /** The packet identifier, or 0 at QoS 0. */
  readonly packetId: number;
  /**
   * The Raft commit that this packet must wait for. A connection saves its delivery state to the cluster in
   * consecutively numbered updates. A value of 5 means that the packet may be written once update 5 is
   * committed.
   */
  readonly report: number;
  /**
   * Whether the payload counts towards the node's buffer limit, because the packet could not be sent
   * immediately.
   */
  isCounted: boolean;
}

export interface OutboxOwner extends Pump {
  /** Called when a queued QoS 1 or 2 message has expired. It is never one that the client may hold at QoS 2. */
  expired(packetId: number): void;
}

export class Outbox {
  readonly encoder: PublishEncoder;
  readonly table: ExchangeTable;
  readonly #options: DeliveryOptions;
  readonly #delivery: OutboxOwner;
  /**
   * Limits the bytes that are sent to the client but not yet acknowledged. To save memory, it is `null`
   * until the client has enough bytes in flight to need it.
   */
  #congestion: CongestionWindow | null = null;
  #hasAcknowledged = false;
  /** The limit on the bytes queued in the socket. It is created when a write first has to wait there. */
  #stream: StreamWindow | null = null;
  readonly #aliases: TopicAliases | null;
  #queued: readonly Queued[] = EMPTY;
  #queuedBytes = 0;
  #awaitedReport = 0;
  #committedReport = 0;
  /** The buffers for the next write: a header and a payload for each packet. */
  #gathered: readonly Uint8Array[] = EMPTY;
  #gatheredBytes = 0;
  #releases: readonly number[] = EMPTY;
  #isClosed = false;

  constructor(options: DeliveryOptions, delivery: OutboxOwner) {
    const { context, level, receiveMax, topicAliasMax } = options;
    this.#options = options;
    this.#delivery = delivery;
    this.encoder = context.encoders[options.wantsVersions ? "versioned" : level];
    this.table = new ExchangeTable(Math.min(receiveMax, limits.inflightMax), context.clock);
    this.#aliases = topicAliasMax > 0 ? new TopicAliases(topicAliasMax, context.aliases) : null;
  }

  get isOpen(): boolean {
    return !this.#isClosed && this.#options.outlet.isOpen;
  }

  get isWritable(): boolean {
    const bytesMax = this.#backlogBytesMax;
    // More may wait for a commit than for the socket, or large QoS 2 messages would need a commit each.
    const queuedMax =
      this.#awaitedReport > this.#committedReport ? limits.subscriberBufferBytesMax : bytesMax;
    return this.isOpen && this.#options.outlet.backlogBytes < bytesMax && this.#queuedBytes < queuedMax;
  }

  /**
   * The number of additional QoS 1 and 2 messages that fit in the send window. It is 0 or less if the client
   * has to acknowledge messages first.
   */
  get capacity(): number {
    return this.#window - this.#queued.length;
  }

  get unacknowledged(): number {
    return Math.min(this.#options.receiveMax, limits.inflightMax) - this.table.free + this.#queued.length;
  }

  /**
   * Whether this client can now be sent PUBLISH packets that were encoded once for many subscribers. It
   * cannot if it uses topic aliases, or if new packets have to wait behind queued ones or for a Raft commit.
   */
  get takesSharedBytes(): boolean {
    return (
      this.#aliases === null && this.#queued.length === 0 && this.#awaitedReport <= this.#committedReport
    );
  }

  /** Returns a batch in the bytes that all clients like this one share, or `null` if there are none. */
  sharedEncoding(batch: DeliveryBatch): EncodedPublishes | null {
    const { publisherStamps } = this.#options;
    if (publisherStamps === undefined) return batch.encodedBy(this.encoder);
    const encoder = publisherStamps.encoderFor(batch, this.#options.access.permissions, this.encoder);
    return encoder && batch.encodedBy(encoder);
  }

  /**
   * Encodes a PUBLISH for this client, which must be the next packet passed to `add`. Returns `null` and
   * counts a dropped message if it exceeds the client's Maximum Packet Size (MQTT-3.1.2-24).
   *
   * Set `mayBeHeld` if the client may have received the message at QoS 2 before it reconnected. The packet is then
   * sent even if the message has expired.
   */
  encode(
    stored: StoredMessage,
    match: Match,
    isRetained: boolean,
    packetId: number,
    mayBeHeld: boolean,
  ): Packet | null {
    const { access, packetBytesMax, context, publisherStamps } = this.#options;
    const message = publisherStamps?.stamped(stored, access.permissions) ?? stored;
    const retain = isRetained || (message.retain && match.retainAsPublished);
    const mayExpire =
      message.expiresAtMs !== 0 &&
      !mayBeHeld &&
      (this.#queued.length > 0 || this.#mustWait(packetId, this.#awaitedReport));
    const expiresAtMs = mayExpire ? message.expiresAtMs : 0;
    // Use no topic alias if the packet may expire in the queue. Later packets could otherwise rely on an
    // alias that the client never received.
    const alias = mayExpire ? null : (this.#aliases?.use(message.topic.name) ?? null);
    const { payload, topic } = message;
    const headBytesMax = packetBytesMax - payload.length;
    let head = this.encoder.head(message, match, retain, alias, packetId);
    if (alias !== null) {
      if (head.length <= headBytesMax) this.#aliases?.sent(topic.name, alias);
      // The packet is too large for the client, so try without the topic alias. An alias adds three bytes,
      // and saves none on first use, when the topic name is sent too. It can also be longer than a very short
      // name.
      else head = this.encoder.head(message, match, retain, null, packetId);
    }
    if (head.length <= headBytesMax)
      return { head, payload, length: head.length + payload.length, expiresAtMs };
    context.metrics.dropped("packet_too_large", 1);
    return null;
  }

  /**
   * Queues a PUBLISH for sending. At QoS 1 and 2, the caller must already have registered `packetId` as in
   * flight. At QoS 0, pass 0. `again` sets the DUP flag.
   */
  add(packet: Packet, packetId: number, again: boolean): void {
    if (again && packetId !== 0) markDuplicate(packet.head);
    const queued: Queued = { packet, packetId, report: this.#awaitedReport, isCounted: false };
    this.#queued = append(this.#queued, queued);
    this.#queuedBytes += packet.length;
    this.#sendQueued();
    queued.isCounted = this.#queued.length > 0;
    if (queued.isCounted) this.#options.outlet.retain(packet.payload);
  }

  /**
   * Makes the PUBLISH packets that are queued from now on wait for a Raft commit. A connection saves its
   * delivery state to the cluster in consecutively numbered updates, and `report` is the number of the update
   * to wait for.
   */
  holdFor(report: number): void {
    this.#awaitedReport = report;
  }

  committed(report: number): void {
    this.#committedReport = report;
  }

  /**
   * Writes a batch of PUBLISH packets to this client. The batch was encoded once for many subscribers, so its
   * packet identifiers are fixed. Writing stops at an identifier that this client still has in use, or when
   * flow control allows no more. Returns the number of messages written.
   */
  writeShared(encoded: EncodedPublishes): number {
    const { ends, exchanges } = encoded;
    let taken = 0;
    let exchange = 0;
    while (taken < ends.length && this.isWritable) {
      // A write may fill the socket to twice its usual limit, so that a large batch need not be split.
      const end = endOfWrite(ends, taken, 2 * this.#backlogBytesMax - this.#options.outlet.backlogBytes);
      exchange = this.#openShared(encoded, exchange, end);
      const blocked = exchanges[exchange]?.index ?? end;
      this.#writePart(encoded, taken, Math.min(blocked, end));
      if (blocked < end) return blocked;
      taken = end;
    }
    return taken;
  }

  /**
   * Records the client's PUBACK or PUBREC. How quickly these arrive determines how many unacknowledged bytes
   * the client may be sent.
   */
  acknowledged(packetId: number): void {
    this.#hasAcknowledged = true;
    this.#congestion?.acknowledged(packetId);
  }

  /** Queues a PUBREL for the next `flush`. */
  release(packetId: number): void {
    this.#releases = append(this.#releases, packetId);
  }

  /** Sends PUBREL in response to a PUBREC with an unknown packet identifier (MQTT 5.0, 3.6.2.1). */
  releaseUnknown(packetId: number): void {
    const { outlet, level } = this.#options;
    if (this.isOpen)
      outlet.send(encodeAck(level, PacketType.Pubrel, packetId, Reason.PacketIdentifierNotFound));
  }

  /** Writes all queued packets that may be sent now. */
  flush(): void {
    const isEmpty = this.#queued.length + this.#gathered.length + this.#releases.length === 0;
    if (isEmpty && this.#stream === null) return;
    this.#sampleBacklog();
    this.#sendQueued();
    this.#writeGathered();
  }

  close(): void {
    this.#isClosed = true;
    this.#queued = EMPTY;
    this.#aliases?.close();
    this.#congestion?.close();
    this.table.close();
  }

  get #window(): number {
    return this.#congestion?.isOpen === false ? 0 : this.table.free;
  }

  get #backlogBytesMax(): number {
    return this.#stream?.bytesMax ?? limits.backlogBytesStart;
  }

  #sampleBacklog(): void {
    const { backlogBytes, channel } = this.#options.outlet;
    if (backlogBytes > 0)
      this.#stream ??= new StreamWindow(this.#options.context.clock, channel?.isEncrypted);
    this.#stream?.sample(backlogBytes);
  }

  /** Tells the congestion window that a QoS 1 or 2 message was sent. */
  #sent(packetId: number): void {
    if (this.#congestion === null && !needsCongestionWindow(this.table)) return;
    const { clock } = this.#options.context;
    this.#congestion ??= new CongestionWindow(clock, this.table, this.#delivery, this.#hasAcknowledged);
    this.#congestion.sent(packetId);
  }

  #mustWait(packetId: number, report: number): boolean {
    if (report > this.#committedReport || (packetId !== 0 && this.#window <= 0)) return true;
    return this.#options.outlet.backlogBytes >= this.#backlogBytesMax;
  }

  #sendQueued(): void {
    for (let first = this.#queued[0]; first !== undefined; first = this.#queued[0]) {
      const { packet, packetId, report } = first;
      if (this.#mustWait(packetId, report)) return;
      this.#queued = dropFirst(this.#queued);
      this.#queuedBytes -= packet.length;
      if (first.isCounted) this.#options.outlet.release(packet.payload);
      // Check the expiry again, because the packet may have waited for a commit throughout a leader election.
      if (packet.expiresAtMs !== 0 && packet.expiresAtMs <= this.#options.context.broker.nowMs()) {
        this.#options.context.metrics.dropped("expired", 1);
        if (packetId !== 0) this.#delivery.expired(packetId);
        continue;
      }
      if (packetId !== 0) {
        this.table.sent(packetId, packet.length);
        this.#sent(packetId);
      }
      this.#gather(packet);
    }
  }

  /**
   * Adds a packet to the next write. A large payload is written separately instead of being copied, so that
   * all its subscribers share one buffer.
   */
  #gather({ head, payload, length }: Packet): void {
    const isShared = payload.length >= limits.sharedPayloadBytesMin;
    this.#gathered = append(this.#gathered, head);
    this.#gathered = append(this.#gathered, isShared ? NO_BYTES : payload);
    this.#gatheredBytes += length;
    if (isShared || this.#gatheredBytes >= GATHERED_BYTES_MAX) this.#writeGathered();
    if (isShared) this.#write(payload, 0);
  }

  /**
   * Registers the QoS 1 and 2 packets of a batch as in flight, before they are written to this client. It
   * stops early if flow control allows no more, or if a packet identifier is in use.
   *
   * `first` is how many of them earlier calls have registered, and the result is the new total. `end` limits
   * the call to that many packets, of any QoS, from the start of the batch.
   */
  #openShared({ ends, exchanges }: EncodedPublishes, first: number, end: number): number {
    if (first === exchanges.length) return first;
    const { table } = this;
    const last = Math.min(exchanges.length, first + table.free, first + limits.unsettledMax - table.size);
    for (let i = first; i < last; i += 1) {
      const exchange = exchanges[i];
      if (exchange === undefined || exchange.index >= end || this.#congestion?.isOpen === false) return i;
      const { index, position, packetId, qos } = exchange;
      const bytes = (ends[index] ?? 0) - (ends[index - 1] ?? 0);
      if (!table.openLive(packetId, position, qos, bytes)) return i;
      this.#sent(packetId);
    }
    return Math.max(first, last);
  }

  #writePart({ bytes, ends, packets }: EncodedPublishes, from: number, to: number): void {
    const start = ends[from - 1] ?? 0;
    const end = ends[to - 1] ?? 0;
    if (end - start === bytes.length) this.#write(bytes, packets);
    else this.#write(bytes.subarray(start, end), packetsIn(ends.slice(from, to), start));
  }

  #writeGathered(): void {
    this.#writeReleases();
    const gathered = this.#gathered;
    if (gathered.length === 0) return;
    this.#gathered = EMPTY;
    this.#gatheredBytes = 0;
    this.#write(Buffer.concat(gathered), gathered.length / 2);
  }

  #writeReleases(): void {
    const releases = this.#releases;
    if (releases.length === 0 || !this.isOpen) return;
    this.#releases = EMPTY;
    const bytes = Buffer.allocUnsafe(PUBREL_BYTES * releases.length);
    for (const [index, packetId] of releases.entries()) {
      const at = PUBREL_BYTES * index;
      bytes[at] = PUBREL;
      bytes[at + 1] = 2;
      bytes.writeUInt16BE(packetId, at + 2);
    }
    this.#options.outlet.send(bytes);
  }

  #write(bytes: Uint8Array, packets: number): void {
    if (bytes.length === 0 || this.#isClosed) return;
    const { outlet, context, meter } = this.#options;
    outlet.send(bytes);
    this.#sampleBacklog();
    context.metrics.messagesOut.inc(packets);
    context.metrics.bytesOut.inc(bytes.length);
    meter?.sent(packets, bytes.length);
  }
}
