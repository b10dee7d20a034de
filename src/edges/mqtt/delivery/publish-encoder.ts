/**
 * Encodes a batch as PUBLISH packets, once for all subscribers of a filter set and protocol level. Packet identifiers follow from positions,
 * so all subscribers get the same bytes; parallel arrays describe the exchanges that each has to open.
 */
import type { StoredMessage } from "../../../state-machine/effects.js";
import type { FilterSet, Match } from "../../../topics/filter-set.js";
import type { BatchEncoder } from "../../../topics/subscriber.js";
import { PACKET_IDS, packetIdOf } from "./packet-id.js";
import { type AliasUse, PublishPacket, TextFields } from "./publish-packet.js";

/** A batch in wire form. */
export interface EncodedPublishes {
  /** All packets one after the other, in the messages' order. */
  readonly bytes: Buffer;
  /** `ends[i]`: where the packet of message `i` ends; as `ends[i - 1]` for a message that is left out. */
  readonly ends: Uint32Array;
  /** How many packets there are, and the size of the largest. */
  readonly packets: number;
  readonly packetBytesMax: number;
  /** Of the packets of QoS 1 and 2, in order: index of the message, position, packet identifier, QoS. */
  readonly indexes: Uint32Array;
  readonly positions: Float64Array;
  readonly ids: Uint16Array;
  readonly qos: Uint8Array;
  /** A message needs a copy for each subscription with an identifier, so these bytes cannot be used. */
  readonly hasCopies: boolean;
  /** The time at which an encoded expiry interval becomes wrong, or a message expires. */
  readonly staleAtMs: number;
}

/** A Message Expiry Interval counts seconds. */
const EXPIRY_GRAIN_MS = 1_000;

export function isExpired({ expiresAtMs }: StoredMessage, nowMs: number): boolean {
  return expiresAtMs !== 0 && expiresAtMs <= nowMs;
}

/** One for each protocol level. */
export class PublishEncoder implements BatchEncoder<EncodedPublishes> {
  readonly #level: 4 | 5;
  readonly #nowMs: () => number;
  readonly #packetIds: number;
  readonly #texts = new TextFields();
  readonly #packet: PublishPacket;

  constructor(level: 4 | 5, nowMs: () => number, packetIds = PACKET_IDS) {
    this.#packetIds = packetIds;
    this.#level = level;
    this.#nowMs = nowMs;
    this.#packet = new PublishPacket(level, this.#texts);
  }

  /**
   * Live messages, each with the options of its match (3.3.4): RETAIN only as published and if it was asked for (MQTT-3.3.1-12, 3.3.1-13; never in 3.1.1:
   * MQTT-3.3.1-9). Expired messages (MQTT-3.3.2-5) and those that do not match are left out.
   */
  encode(messages: readonly StoredMessage[], filters: FilterSet): EncodedPublishes {
    const nowMs = this.#nowMs();
    const encoded = new Encoding(messages.length, this.#bytesMax(messages, filters));
    const packet = this.#packet;
    for (const [index, message] of messages.entries()) {
      const match = isExpired(message, nowMs) ? null : matchOf(filters, message);
      if (match === null) {
        encoded.leaveOut(index);
        continue;
      }
      packet.plan(message, match, message.retain && match.retainAsPublished, nowMs);
      encoded.add(
        index,
        message,
        packet,
        packet.qos === 0 ? 0 : packetIdOf(message.position, this.#packetIds),
      );
      if (match.copies !== undefined) encoded.hasCopies = true;
      if (message.expiresAtMs !== 0) encoded.expires(this.#staleAtMs(message, nowMs));
    }
    return encoded.finish();
  }

  isStale({ staleAtMs }: EncodedPublishes): boolean {
    return staleAtMs !== Number.POSITIVE_INFINITY && staleAtMs <= this.#nowMs();
  }

  /** Views of the same bytes. */
  slice(encoded: EncodedPublishes, from: number, to: number): EncodedPublishes {
    const start = from === 0 ? 0 : (encoded.ends[from - 1] ?? 0);
    const end = to === 0 ? 0 : (encoded.ends[to - 1] ?? 0);
    const ends = encoded.ends.slice(from, to).map((at) => at - start);
    const first = lowerBound(encoded.indexes, from);
    const last = lowerBound(encoded.indexes, to);
    return {
      bytes: encoded.bytes.subarray(start, end),
      ends,
      packets: packetsIn(ends),
      packetBytesMax: encoded.packetBytesMax,
      indexes: encoded.indexes.slice(first, last).map((index) => index - from),
      positions: encoded.positions.subarray(first, last),
      ids: encoded.ids.subarray(first, last),
      qos: encoded.qos.subarray(first, last),
      hasCopies: encoded.hasCopies,
      staleAtMs: encoded.staleAtMs,
    };
  }

  /** The packet of a message that has not expired, for one client, up to its payload. */
  head(
    message: StoredMessage,
    match: Match,
    retain: boolean,
    alias: AliasUse | null,
    packetId: number,
  ): Buffer {
    const bytes = Buffer.allocUnsafe(
      this.#packet.plan(message, match, retain, this.#nowMs(), alias) - message.payload.length,
    );
    return bytes.subarray(0, this.#packet.writeHead(bytes, 0, packetId));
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

/** Every message of a batch is known to match a filter. */
function matchOf(filters: FilterSet, { topic, publisher }: StoredMessage): Match | null {
  return filters.knownMatchOf(topic.name, publisher);
}

/** Builds `EncodedPublishes`. The exchange arrays are made on first use, since a batch of QoS 0 needs none. */
class Encoding {
  hasCopies = false;
  readonly #bytes: Buffer;
  readonly #ends: Uint32Array;
  #exchanges: Pick<EncodedPublishes, "indexes" | "positions" | "ids" | "qos"> = NO_EXCHANGES;
  #exchangeCount = 0;
  #packets = 0;
  #packetBytesMax = 0;
  #staleAtMs = Number.POSITIVE_INFINITY;
  #at = 0;

  constructor(messages: number, bytesMax: number) {
    this.#bytes = Buffer.allocUnsafe(bytesMax);
    this.#ends = new Uint32Array(messages);
  }

  leaveOut(index: number): void {
    this.#ends[index] = this.#at;
  }

  add(index: number, { position }: StoredMessage, packet: PublishPacket, packetId: number): void {
    const end = packet.write(this.#bytes, this.#at, packetId);
    this.#packetBytesMax = Math.max(this.#packetBytesMax, end - this.#at);
    this.#packets += 1;
    this.#at = end;
    this.#ends[index] = end;
    if (packet.qos > 0) this.#addExchange(index, position, packet.qos, packetId);
  }

  expires(staleAtMs: number): void {
    this.#staleAtMs = Math.min(this.#staleAtMs, staleAtMs);
  }

  finish(): EncodedPublishes {
    const { indexes, positions, ids, qos } = this.#exchanges;
    const count = this.#exchangeCount;
    const isFull = count === indexes.length;
    return {
      bytes: this.#bytes.subarray(0, this.#at),
      ends: this.#ends,
      packets: this.#packets,
      packetBytesMax: this.#packetBytesMax,
      indexes: isFull ? indexes : indexes.subarray(0, count),
      positions: isFull ? positions : positions.subarray(0, count),
      ids: isFull ? ids : ids.subarray(0, count),
      qos: isFull ? qos : qos.subarray(0, count),
      hasCopies: this.hasCopies,
      staleAtMs: this.#staleAtMs,
    };
  }

  #addExchange(index: number, position: number, qos: number, packetId: number): void {
    if (this.#exchangeCount === 0) this.#exchanges = exchangeArrays(this.#ends.length);
    const at = this.#exchangeCount;
    this.#exchangeCount += 1;
    this.#exchanges.indexes[at] = index;
    this.#exchanges.positions[at] = position;
    this.#exchanges.ids[at] = packetId;
    this.#exchanges.qos[at] = qos;
  }
}

function exchangeArrays(length: number): Pick<EncodedPublishes, "indexes" | "positions" | "ids" | "qos"> {
  return {
    indexes: new Uint32Array(length),
    positions: new Float64Array(length),
    ids: new Uint16Array(length),
    qos: new Uint8Array(length),
  };
}

const NO_EXCHANGES = exchangeArrays(0);

/** How many packets end in `ends`, the first of which begins at `start`: a message that is left out ends where the one before it does. */
export function packetsIn(ends: Uint32Array, start = 0): number {
  let packets = 0;
  let before = start;
  for (const end of ends) {
    if (end > before) packets += 1;
    before = end;
  }
  return packets;
}

/** The message up to which packets from `from` on go into one write: all, or as many as make `bytesMax`. */
export function endOfWrite(ends: Uint32Array, from: number, bytesMax: number): number {
  const full = (ends[from - 1] ?? 0) + bytesMax;
  return (ends.at(-1) ?? 0) <= full ? ends.length : Math.min(ends.length, lowerBound(ends, full) + 1);
}

/** Index of the first that is not below `value`. */
function lowerBound(ascending: Uint32Array, value: number): number {
  let low = 0;
  let high = ascending.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ascending[middle] ?? 0) < value) low = middle + 1;
    else high = middle;
  }
  return low;
}
