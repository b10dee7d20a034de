/**
 * Encodes one PUBLISH (MQTT 3.1.1 and 5.0, 3.3). Its length is computed first, so that a whole batch fits
 * into one buffer.
 */
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { Match } from "../../../topics/filter-set.ts";

const PUBLISH = 0x30;
const DUP = 0x08;
const RETAIN = 0x01;

/** Identifiers of the properties that are written here (MQTT 5.0, 2.2.2.2). */
const MESSAGE_EXPIRY_INTERVAL = 0x02;
const CONTENT_TYPE = 0x03;
const SUBSCRIPTION_IDENTIFIER = 0x0b;
const TOPIC_ALIAS = 0x23;

const PACKET_ID_BYTES = 2;
const EXPIRY_BYTES = 5;
const ALIAS_BYTES = 3;

const TEXT_LENGTH_BYTES = 2;
/** The maximum string length for which a JavaScript loop copies ASCII faster than `Buffer.write`. */
const SHORT_TEXT_MAX = 48;
const NO_IDS: readonly number[] = [];

/** A topic alias in a packet (MQTT 5.0, 3.3.2.3.4). */
export interface AliasUse {
  readonly alias: number;
  /** Whether the client already knows the alias, so that the topic name can be omitted. */
  readonly isKnown: boolean;
}

/**
 * A reusable writer for PUBLISH packets. `plan` sets the fields of the next packet, and `write` encodes them.
 */
export class PublishPacketWriter {
  readonly #level: 4 | 5;
  #message: StoredMessage | null = null;
  #flags = 0;
  #qos: 0 | 1 | 2 = 0;
  #topic = "";
  /** The UTF-8 byte lengths of the topic and the content type. */
  #topicBytes = 0;
  #contentTypeBytes = 0;
  #alias = 0;
  #expirySeconds = 0;
  #subscriptionIds = NO_IDS;
  #propertyBytes = 0;
  #remaining = 0;

  constructor(level: 4 | 5) {
    this.#level = level;
  }

  get qos(): 0 | 1 | 2 {
    return this.#qos;
  }

  /** Sets the fields of the next packet and returns its length in bytes. */
  plan(
    message: StoredMessage,
    match: Match,
    retain: boolean,
    nowMs: number,
    alias: AliasUse | null = null,
  ): number {
    this.#message = message;
    this.#qos = deliveryQosOf(message, match);
    this.#flags = PUBLISH | (this.#qos << 1) | (retain ? RETAIN : 0);
    const topic = alias?.isKnown === true ? "" : message.topic.name;
    if (topic !== this.#topic) this.#topicBytes = Buffer.byteLength(topic);
    this.#topic = topic;
    this.#alias = alias?.alias ?? 0;
    this.#remaining =
      TEXT_LENGTH_BYTES + this.#topicBytes + (this.#qos > 0 ? PACKET_ID_BYTES : 0) + message.payload.length;
    if (this.#level === 5) {
      this.#propertyBytes = this.#planProperties(message, match, nowMs);
      this.#remaining += varintBytes(this.#propertyBytes) + this.#propertyBytes;
    }
    return 1 + varintBytes(this.#remaining) + this.#remaining;
  }

  /** Writes the packet that `plan` prepared, and returns the offset after it. */
  write(bytes: Buffer, start: number, packetId: number): number {
    const at = this.writeHead(bytes, start, packetId);
    const payload = this.#message?.payload ?? [];
    bytes.set(payload, at);
    return at + payload.length;
  }

  /**
   * Writes the packet that `plan` prepared, excluding the payload. Returns the offset at which the payload
   * belongs.
   */
  writeHead(bytes: Buffer, start: number, packetId: number): number {
    const message = this.#message;
    if (message === null) return start;
    bytes[start] = this.#flags;
    let at = writeVarint(bytes, start + 1, this.#remaining);
    at = writeText(bytes, at, this.#topic, this.#topicBytes);
    if (this.#qos > 0) {
      bytes[at] = packetId >> 8;
      bytes[at + 1] = packetId & 255;
      at += PACKET_ID_BYTES;
    }
    return this.#level === 5 ? this.#writeProperties(message, bytes, at) : at;
  }

  #planProperties(message: StoredMessage, match: Match, nowMs: number): number {
    this.#contentTypeBytes = message.contentType === "" ? 0 : Buffer.byteLength(message.contentType);
    // The remaining time is rounded up, and is one second for a QoS 2 message that is resent after its expiry. Some
    // receivers take an interval of 0 to mean that the message never expires.
    this.#expirySeconds =
      message.expiresAtMs === 0 ? 0 : Math.max(1, Math.ceil((message.expiresAtMs - nowMs) / 1000));
    this.#subscriptionIds = match.subscriptionIds;
    let bytes = message.properties.length;
    if (this.#contentTypeBytes > 0) bytes += 1 + TEXT_LENGTH_BYTES + this.#contentTypeBytes;
    if (this.#expirySeconds > 0) bytes += EXPIRY_BYTES;
    if (this.#alias !== 0) bytes += ALIAS_BYTES;
    for (const id of this.#subscriptionIds) bytes += 1 + varintBytes(id);
    return bytes;
  }

  #writeProperties({ contentType, properties }: StoredMessage, bytes: Buffer, start: number): number {
    let at = writeVarint(bytes, start, this.#propertyBytes);
    if (this.#propertyBytes === 0) return at;
    if (this.#expirySeconds > 0) {
      bytes[at] = MESSAGE_EXPIRY_INTERVAL;
      bytes.writeUInt32BE(this.#expirySeconds, at + 1);
      at += EXPIRY_BYTES;
    }
    if (this.#alias !== 0) {
      bytes[at] = TOPIC_ALIAS;
      bytes.writeUInt16BE(this.#alias, at + 1);
      at += ALIAS_BYTES;
    }
    if (this.#contentTypeBytes > 0) {
      bytes[at] = CONTENT_TYPE;
      at = writeText(bytes, at + 1, contentType, this.#contentTypeBytes);
    }
    for (const id of this.#subscriptionIds) {
      bytes[at] = SUBSCRIPTION_IDENTIFIER;
      at = writeVarint(bytes, at + 1, id);
    }
    bytes.set(properties, at);
    return at + properties.length;
  }
}

/** The lower of the message's and the subscription's QoS (MQTT 5.0, 3.8.4). */
export function deliveryQosOf(message: StoredMessage, match: Match): 0 | 1 | 2 {
  return Math.min(message.qos, match.qos) as 0 | 1 | 2;
}

/**
 * Sets the DUP flag on a PUBLISH packet (MQTT-3.3.1-1). The buffer is modified, so it must not be shared with
 * other clients.
 */
export function markDuplicate(packet: Buffer): Buffer {
  packet[0] = (packet[0] ?? PUBLISH) | DUP;
  return packet;
}

/** Writes a UTF-8 Encoded String (MQTT 5.0, 1.5.4) of `length` bytes, and returns the offset after it. */
function writeText(bytes: Buffer, start: number, text: string, length: number): number {
  const at = start + TEXT_LENGTH_BYTES;
  bytes[start] = length >> 8;
  bytes[start + 1] = length & 255;
  if (length !== text.length || length > SHORT_TEXT_MAX) bytes.write(text, at, "utf8");
  else for (let i = 0; i < length; i += 1) bytes[at + i] = text.charCodeAt(i);
  return at + length;
}

/** Writes a Variable Byte Integer (MQTT 5.0, 1.5.5) and returns the offset after it. */
function writeVarint(bytes: Buffer, start: number, value: number): number {
  let at = start;
  let rest = value;
  for (; rest > 127; rest >>= 7) {
    bytes[at] = (rest & 127) | 128;
    at += 1;
  }
  bytes[at] = rest;
  return at + 1;
}

function varintBytes(value: number): number {
  if (value < 128) return 1;
  if (value < 16_384) return 2;
  return value < 2_097_152 ? 3 : 4;
}
