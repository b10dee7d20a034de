/**
 * Encodes a batch of messages as PUBLISH packets, once for all subscribers with the same topic filters and
 * MQTT version. They can share the bytes even at QoS 1 and 2, because a packet identifier is computed from
 * the message's stream position.
 */
import { append, EMPTY } from "../../../../common/lists.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { FilterSet, Match } from "../../../topics/filter-set.ts";
import type { BatchEncoder } from "../../../topics/subscriber.ts";
import { PACKET_IDS, packetIdOf } from "./packet-id.ts";
import { type AliasUse, PublishPacketWriter } from "./publish-packet.ts";

/** A message of an encoded batch that is sent at QoS 1 or 2. */
interface EncodedExchange {
  /** The message's index in the batch. */
  readonly index: number;
  readonly position: number;
  readonly packetId: number;
  readonly qos: 1 | 2;
}

/** A batch of messages encoded as PUBLISH packets. */
export interface EncodedPublishes {
  /** The concatenated packets, in message order. */
  readonly bytes: Buffer;
  /**
   * The offset in `bytes` at which each message's packet ends. For an omitted message, `ends[i]` equals
   * `ends[i - 1]`.
   */
  readonly ends: readonly number[];
  /** The number of packets in the batch. None is larger than `packetBytesMax`. */
  readonly packets: number;
  readonly packetBytesMax: number;
  /** The messages that are sent at QoS 1 or 2, in order. */
  readonly exchanges: readonly EncodedExchange[];
  /**
   * Whether some message must be sent to the client several times, once for each matching subscription with
   * its Subscription Identifier. An encoded batch has only one packet per message, so it cannot be used then.
   * The caller must send the messages one by one.
   */
  readonly hasCopies: boolean;
  /**
   * The time at which the batch must be encoded again, because a message expires or its encoded expiry
   * interval becomes outdated.
   */
  readonly staleAtMs: number;
}

/** The resolution of the Message Expiry Interval, which is given in whole seconds. */
const EXPIRY_GRAIN_MS = 1_000;

export function isExpired({ expiresAtMs }: StoredMessage, nowMs: number): boolean {
  return expiresAtMs !== 0 && expiresAtMs <= nowMs;
}

/** Encodes messages as PUBLISH packets for one protocol level. */
export class PublishEncoder implements BatchEncoder<EncodedPublishes> {
  readonly #level: 4 | 5;
  readonly #nowMs: () => number;
  readonly #packetIds: number;
  readonly #packet: PublishPacketWriter;

  constructor(level: 4 | 5, nowMs: () => number, packetIds = PACKET_IDS) {
    this.#packetIds = packetIds;
    this.#level = level;
    this.#nowMs = nowMs;
    this.#packet = new PublishPacketWriter(level);
  }

  /**
   * Encodes live messages with the options of their matching subscriptions (MQTT 5.0, 3.3.4). RETAIN is
   * preserved only with Retain As Published (MQTT-3.3.1-12, 3.3.1-13), and never in MQTT 3.1.1
   * (MQTT-3.3.1-9). Expired messages (MQTT-3.3.2-5) and messages that do not match are omitted.
   */
  encode(messages: readonly StoredMessage[], filters: FilterSet): EncodedPublishes {
    const encoded = new Encoding(messages.length, this.#bytesMax(messages, filters));
    const packet = this.#packet;
    for (const message of messages) {
      const nowMs = this.#nowMsFor(message);
      const match = isExpired(message, nowMs) ? null : matchOf(filters, message);
      if (match === null) {
        encoded.leaveOut();
        continue;
      }
      packet.plan(message, match, message.retain && match.retainAsPublished, nowMs);
      encoded.add(message, packet, packet.qos === 0 ? 0 : packetIdOf(message.position, this.#packetIds));
      if (match.copies !== undefined) encoded.hasCopies = true;
      if (message.expiresAtMs !== 0) encoded.expires(this.#staleAtMs(message, nowMs));
    }
    return encoded.finish();
  }

  isStale({ staleAtMs }: EncodedPublishes): boolean {
    return staleAtMs !== Number.POSITIVE_INFINITY && staleAtMs <= this.#nowMs();
  }

  /** Returns the part of an encoded batch that holds the messages `[from, to)`, without copying the bytes. */
  slice(encoded: EncodedPublishes, from: number, to: number): EncodedPublishes {
    const start = from === 0 ? 0 : (encoded.ends[from - 1] ?? 0);
    const end = to === 0 ? 0 : (encoded.ends[to - 1] ?? 0);
    const ends = encoded.ends.slice(from, to).map((at) => at - start);
    const first = lowerBound(encoded.exchanges, from, ({ index }) => index);
    const last = lowerBound(encoded.exchanges, to, ({ index }) => index);
    return {
      bytes: encoded.bytes.subarray(start, end),
      ends,
      packets: packetsIn(ends),
      packetBytesMax: encoded.packetBytesMax,
      exchanges: encoded.exchanges
        .slice(first, last)
        .map(({ index, position, packetId, qos }) => ({ index: index - from, position, packetId, qos })),
      hasCopies: encoded.hasCopies,
      staleAtMs: encoded.staleAtMs,
    };
  }

  /** Encodes a PUBLISH packet for one client, excluding the payload. */
  head(
    message: StoredMessage,
    match: Match,
    retain: boolean,
    alias: AliasUse | null,
    packetId: number,
  ): Buffer {
    const length = this.#packet.plan(message, match, retain, this.#nowMsFor(message), alias);
    const bytes = Buffer.allocUnsafe(length - message.payload.length);
    this.#packet.writeHead(bytes, 0, packetId);
    return bytes;
  }

  /**
   * Returns the current time, for computing how long a message has left before it expires. If it never
   * expires, returns 0 to save reading the clock.
   */
  #nowMsFor({ expiresAtMs }: StoredMessage): number {
    return expiresAtMs === 0 ? 0 : this.#nowMs();
  }

  #bytesMax(messages: readonly StoredMessage[], filters: FilterSet): number {
    let bytes = 0;
    for (const message of messages) {
      const match = matchOf(filters, message);
      if (match !== null) bytes += this.#packet.plan(message, match, false, 0);
    }
    return bytes;
  }

  #staleAtMs({ expiresAtMs }: StoredMessage, nowMs: number): number {
    return this.#level === 4 ? expiresAtMs : Math.min(expiresAtMs, nowMs + EXPIRY_GRAIN_MS);
  }
}

/**
 * Returns the QoS and other options with which to send a message, or `null` if No Local excludes it. The
 * message's topic must already be known to match `filters`.
 */
function matchOf(filters: FilterSet, { topic, sessionNumber }: StoredMessage): Match | null {
  return filters.knownMatchOf(topic.name, sessionNumber);
}

/**
 * Builds an encoded batch. It uses plain arrays, because allocating a typed array costs more than encoding a
 * message, and most batches have only one message.
 */
class Encoding implements EncodedPublishes {
  readonly ends: number[];
  bytes: Buffer;
  packets = 0;
  packetBytesMax = 0;
  exchanges: readonly EncodedExchange[] = EMPTY;
  hasCopies = false;
  staleAtMs = Number.POSITIVE_INFINITY;
  #messages = 0;
  #at = 0;

  constructor(messages: number, bytesMax: number) {
    this.bytes = Buffer.allocUnsafe(bytesMax);
    this.ends = new Array(messages);
  }

  leaveOut(): void {
    this.ends[this.#messages++] = this.#at;
  }

  add({ position }: StoredMessage, packet: PublishPacketWriter, packetId: number): void {
    const end = packet.write(this.bytes, this.#at, packetId);
    this.packetBytesMax = Math.max(this.packetBytesMax, end - this.#at);
    this.packets += 1;
    this.#at = end;
    const { qos } = packet;
    if (qos !== 0)
      this.exchanges = append(this.exchanges, { index: this.#messages, position, packetId, qos });
    this.ends[this.#messages++] = end;
  }

  expires(staleAtMs: number): void {
    this.staleAtMs = Math.min(this.staleAtMs, staleAtMs);
  }

  finish(): EncodedPublishes {
    if (this.#at < this.bytes.length) this.bytes = this.bytes.subarray(0, this.#at);
    return this;
  }
}

/**
 * Counts the PUBLISH packets in an encoded batch that begins at the byte offset `start`. `ends` holds the
 * offset at which each message ends. A message that was left out takes no bytes, so `[10, 10, 25]` is two
 * packets.
 */
export function packetsIn(ends: readonly number[], start = 0): number {
  let packets = 0;
  let before = start;
  for (const end of ends) {
    if (end > before) packets += 1;
    before = end;
  }
  return packets;
}

/**
 * Returns the exclusive end index of the messages to send in one write, starting at `from`. The write
 * includes all remaining messages, or as many as it takes to reach `bytesMax`.
 */
export function endOfWrite(ends: readonly number[], from: number, bytesMax: number): number {
  const full = (ends[from - 1] ?? 0) + bytesMax;
  return (ends.at(-1) ?? 0) <= full
    ? ends.length
    : Math.min(ends.length, lowerBound(ends, full, (end) => end) + 1);
}

/** Returns the index of the first element whose key is greater than or equal to `value`. */
function lowerBound<Item>(ascending: readonly Item[], value: number, keyOf: (item: Item) => number): number {
  let low = 0;
  let high = ascending.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (keyOf(ascending[middle] as Item) < value) low = middle + 1;
    else high = middle;
  }
  return low;
}
