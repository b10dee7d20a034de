/** Decodes CONNECT (MQTT 3.1, 3.1.1 and 5.0; section 3.1 of each). */

import { isUtf8 } from "node:buffer";
import { limits } from "../../../base/limits/limits.ts";
import { isPrintable, isTopicName } from "../../../base/topic-names/topic-name.ts";
import { SESSION_NEVER_EXPIRES, type Will } from "../../../state-machine/command.ts";
import { tokenOf } from "./auth.ts";
import { FieldReader, malformed, protocolError } from "./field-reader.ts";
import {
  hasFormatError,
  NO_PACKET_PROPERTIES,
  PROPERTIES_OF,
  Property,
  readMessageFields,
  readProperties,
} from "./properties.ts";
import { byteAt, LEVEL_3_1_1, LEVEL_5, type ProtocolLevel, uint16At } from "./protocol.ts";
import { Reason } from "./reason-codes.ts";
import { PacketRefused } from "./refusal.ts";

/** A decoded CONNECT packet. All fields are copies, so they do not reference the receive buffer. */
export interface ConnectPacket {
  readonly level: ProtocolLevel;
  /** Whether the client uses MQTT 3.1, for which `level` is that of MQTT 3.1.1. */
  readonly isMqtt31: boolean;
  /**
   * Whether an MQTT 3.1 or 3.1.1 client identified itself as a bridge by setting `BRIDGE_BIT`. See
   * `subscriptionOfBridge`.
   */
  readonly isBridge: boolean;
  /** The client id, or "" if the server has to assign one (MQTT-3.1.3-6). */
  readonly clientId: string;
  readonly cleanStart: boolean;
  readonly keepAliveSeconds: number;
  /**
   * The Session Expiry Interval. In MQTT 3.1.1, it is 0 for a clean session, and otherwise the session never
   * expires.
   */
  readonly expirySeconds: number;
  /** How many unacknowledged publishes of QoS 1 and 2 the client accepts. */
  readonly receiveMax: number;
  /** The size of the largest packet that the client accepts. Defaults to Infinity. */
  readonly packetBytesMax: number;
  /** The highest topic alias that the client accepts, or 0 if it accepts none. */
  readonly topicAliasMax: number;
  readonly wantsResponseInformation: boolean;
  /** Whether the client accepts reason strings and user properties in any packet (MQTT 5.0, 3.1.2.11.7). */
  readonly wantsProblemInformation: boolean;
  readonly authMethod: string | null;
  /** The Authentication Data as text, or "" if there is none. */
  readonly authToken: string;
  /** The user properties in their wire encoding, or `undefined` if the packet has none. */
  readonly userProperties?: Uint8Array | undefined;
  readonly userName: string | null;
  readonly password: Uint8Array | null;
  readonly will: Will | null;
}

export type ConnectFields = Readonly<ReturnType<typeof copyFields>>;

/** The recent results of `lastingFields`. The devices of a fleet send the same values, and can share one. */
const sharedFields: ConnectFields[] = [];
const SHARED_FIELDS_MAX = 64;

/**
 * Returns the CONNECT fields that the connection still needs after CONNACK. They exclude the credentials, and
 * the will message, which is stored in the session.
 *
 * `wantsVersions` says whether the client asked to be told the versions of retained messages, for
 * compare-and-swap.
 */
export function lastingFields(connect: ConnectPacket, wantsVersions: boolean): ConnectFields {
  const shared = sharedFields.find((it) => it.wantsVersions === wantsVersions && hasFields(connect, it));
  if (shared !== undefined) return shared;
  const fields = copyFields(connect, wantsVersions);
  if (sharedFields.unshift(fields) > SHARED_FIELDS_MAX) sharedFields.pop();
  return fields;
}

/** Compares every field that `copyFields` takes from the packet. */
function hasFields(connect: ConnectPacket, fields: ConnectFields): boolean {
  return (
    connect.level === fields.level &&
    connect.isMqtt31 === fields.isMqtt31 &&
    connect.isBridge === fields.isBridge &&
    connect.expirySeconds === fields.expirySeconds &&
    connect.receiveMax === fields.receiveMax &&
    connect.packetBytesMax === fields.packetBytesMax &&
    connect.topicAliasMax === fields.topicAliasMax &&
    connect.authMethod === fields.authMethod &&
    connect.wantsProblemInformation === fields.wantsProblemInformation
  );
}

function copyFields(connect: ConnectPacket, wantsVersions: boolean) {
  return {
    level: connect.level,
    isMqtt31: connect.isMqtt31,
    isBridge: connect.isBridge,
    expirySeconds: connect.expirySeconds,
    receiveMax: connect.receiveMax,
    packetBytesMax: connect.packetBytesMax,
    topicAliasMax: connect.topicAliasMax,
    wantsProblemInformation: connect.wantsProblemInformation,
    authMethod: connect.authMethod,
    wantsVersions,
  };
}

/** Returns the client's MQTT version as it is shown to operators. */
export function protocolOf({ level, isMqtt31 }: ConnectFields): "3.1" | "3.1.1" | "5.0" {
  if (level === LEVEL_5) return "5.0";
  return isMqtt31 ? "3.1" : "3.1.1";
}

/** The bits of the Connect Flags byte (MQTT 5.0, 3.1.2.3). */
const RESERVED_FLAG = 0x01;
const CLEAN_START_FLAG = 0x02;
const WILL_FLAG = 0x04;
const WILL_QOS_SHIFT = 3;
const WILL_RETAIN_FLAG = 0x20;
const PASSWORD_FLAG = 0x40;
const USER_NAME_FLAG = 0x80;
/** The bit mask of the Will Flag, Will QoS and Will Retain. */
const WILL_FLAGS = 0x3c;

/**
 * The non-standard bit that bridges of mosquitto and related brokers set in the protocol level byte of MQTT
 * 3.1 and 3.1.1 (`try_private`).
 */
const BRIDGE_BIT = 0x80;

const PROTOCOL_NAME = "MQTT";
const PROTOCOL_NAME_3_1 = "MQIsdp";
const LEVEL_3_1 = 3;

/** The Receive Maximum that applies if CONNECT omits the property (MQTT 5.0, 3.1.2.11.3). */
const RECEIVE_MAX_DEFAULT = 0xffff;

/**
 * Returns the protocol level of a CONNECT. An unsupported level is "older" if its client would not understand
 * an MQTT 5.0 response, and otherwise "unknown". Throws `PacketRefused` for a protocol other than MQTT
 * (MQTT-3.1.2-1), which gets no response.
 */
export function readLevel(bytes: Buffer, start: number, end: number): ProtocolLevel | "older" | "unknown" {
  const nameEnd = start + 2 + uint16At(bytes, start);
  if (start + 2 > end || nameEnd >= end) {
    throw new PacketRefused("malformed_packet", "CONNECT is cut short", null);
  }
  const name = bytes.toString("latin1", start + 2, nameEnd);
  const level = byteAt(bytes, nameEnd);
  const unmarked = level & ~BRIDGE_BIT;
  if (name === PROTOCOL_NAME_3_1) return unmarked === LEVEL_3_1 ? LEVEL_3_1_1 : "older";
  if (name !== PROTOCOL_NAME) {
    throw new PacketRefused("protocol_violation", "CONNECT of another protocol", null);
  }
  if (level === LEVEL_5) return LEVEL_5;
  if (unmarked === LEVEL_3_1_1) return LEVEL_3_1_1;
  return unmarked < LEVEL_3_1_1 ? "older" : "unknown";
}

/**
 * Returns whether a CONNECT has the protocol name of MQTT 3.1. `readLevel` must have validated the name
 * first.
 */
export function hasNameOf31(bytes: Buffer, start: number): boolean {
  return uint16At(bytes, start) === PROTOCOL_NAME_3_1.length;
}

/**
 * Returns the client id of a possibly malformed CONNECT for logging, truncated to the maximum valid length.
 * Returns "" if the id cannot be read.
 */
export function peekClientId(bytes: Buffer, start: number, end: number): string {
  const reader = new FieldReader(bytes, start, end);
  try {
    reader.binary();
    const hasProperties = (reader.uint8() & ~BRIDGE_BIT) >= LEVEL_5;
    // Skip the Connect Flags and the Keep Alive.
    reader.section(3);
    if (hasProperties) reader.section(reader.variableInteger());
    return reader.binary().toString("utf8", 0, limits.clientIdBytesMax);
  } catch (error) {
    if (error instanceof PacketRefused) return "";
    throw error;
  }
}

/**
 * Decodes a CONNECT whose protocol level was already read. Throws `PacketRefused` for:
 *
 * - the reserved flag (MQTT-3.1.2-3)
 * - will flags without a will message (MQTT-3.1.2-11), or Will QoS 3 (MQTT-3.1.2-12)
 * - a password without a user name in MQTT 3.1.1 (MQTT-3.1.2-22)
 * - an invalid client id, or a will message that could never be published
 * - Authentication Data without an Authentication Method (3.1.2.11.10)
 * - invalid properties or strings, or trailing bytes
 */
export function decodeConnect(
  level: ProtocolLevel,
  bytes: Buffer,
  start: number,
  end: number,
): ConnectPacket {
  const reader = new FieldReader(bytes, start, end);
  reader.section(reader.uint16());
  const isBridge = (reader.uint8() & BRIDGE_BIT) !== 0;
  const isMqtt31 = hasNameOf31(bytes, start);
  const flags = isMqtt31 ? usedFlagsOf31(reader.uint8()) : reader.uint8();
  checkFlags(level, flags);
  const keepAliveSeconds = reader.uint16();
  const properties = level === LEVEL_5 ? readProperties(reader, PROPERTIES_OF.connect) : NO_PACKET_PROPERTIES;
  const cleanStart = (flags & CLEAN_START_FLAG) !== 0;
  const clientId = readClientId(level, reader, cleanStart);
  if (isMqtt31 && clientId === "")
    throw new PacketRefused("identifier_rejected", "MQTT 3.1 needs a client id");
  const will = (flags & WILL_FLAG) === 0 ? null : readWill(level, reader, flags);
  // MQTT 3.1 allows the packet to end before a user name or password that its flags announce.
  const has = (flag: number): boolean => (flags & flag) !== 0 && !(isMqtt31 && reader.isAtEnd);
  const userName = has(USER_NAME_FLAG) ? reader.name() : null;
  const password = has(PASSWORD_FLAG) ? Buffer.from(reader.binary()) : null;
  if (!reader.isAtEnd) throw malformed("CONNECT with bytes after its last field");
  const authMethod = properties.text(Property.AuthenticationMethod) ?? null;
  if (authMethod === null && properties.binary(Property.AuthenticationData) !== undefined) {
    throw protocolError("authentication data without a method");
  }
  // MQTT 3.1.1 has no properties (MQTT 5.0, 3.1.2.11), so it gets their defaults, except for the expiry.
  const keepsSession = level === LEVEL_3_1_1 && !cleanStart;
  return {
    level,
    isMqtt31,
    isBridge,
    clientId,
    cleanStart,
    keepAliveSeconds,
    expirySeconds: keepsSession
      ? SESSION_NEVER_EXPIRES
      : (properties.number(Property.SessionExpiryInterval) ?? 0),
    receiveMax: properties.number(Property.ReceiveMaximum) ?? RECEIVE_MAX_DEFAULT,
    packetBytesMax: properties.number(Property.MaximumPacketSize) ?? Number.POSITIVE_INFINITY,
    topicAliasMax: properties.number(Property.TopicAliasMaximum) ?? 0,
    wantsResponseInformation: properties.number(Property.RequestResponseInformation) === 1,
    wantsProblemInformation: properties.number(Property.RequestProblemInformation) !== 0,
    authMethod,
    authToken: tokenOf(properties.binary(Property.AuthenticationData)),
    userProperties: properties.forwarded.length > 0 ? Uint8Array.from(properties.forwarded) : undefined,
    userName,
    password,
    will,
  };
}

/**
 * Clears the Connect Flags that MQTT 3.1 ignores: the reserved flag and, if there is no will message, Will
 * QoS and Will Retain.
 */
function usedFlagsOf31(flags: number): number {
  return flags & ~RESERVED_FLAG & ((flags & WILL_FLAG) === 0 ? ~WILL_FLAGS : 0xff);
}

function checkFlags(level: ProtocolLevel, flags: number): void {
  if ((flags & RESERVED_FLAG) !== 0) throw malformed("CONNECT with its reserved flag set");
  if ((flags & WILL_FLAG) === 0 && (flags & WILL_FLAGS) !== 0) {
    throw malformed("CONNECT with will flags but no will message");
  }
  if (willQos(flags) === 3) throw malformed("CONNECT with will QoS 3");
  const isNameless = (flags & PASSWORD_FLAG) !== 0 && (flags & USER_NAME_FLAG) === 0;
  if (level === LEVEL_3_1_1 && isNameless) throw malformed("CONNECT with a password and no user name");
}

function willQos(flags: number): number {
  return (flags >> WILL_QOS_SHIFT) & 3;
}

/**
 * Reads the client id. Throws `PacketRefused` if it is too long, unprintable, or missing where one is
 * required.
 */
function readClientId(level: ProtocolLevel, reader: FieldReader, cleanStart: boolean): string {
  const bytes = reader.binary();
  if (!isUtf8(bytes) || bytes.includes(0)) {
    const reason = level === LEVEL_5 ? Reason.ClientIdentifierNotValid : Reason.MalformedPacket;
    throw new PacketRefused("malformed_packet", "a client id that is not UTF-8 or has NUL", reason);
  }
  const id = bytes.toString("utf8");
  if (bytes.length > limits.clientIdBytesMax || !isPrintable(id)) {
    throw new PacketRefused("identifier_rejected", "a client id that is too long or unprintable");
  }
  if (id === "" && level === LEVEL_3_1_1 && !cleanStart) {
    throw new PacketRefused("identifier_rejected", "no client id without a clean session (MQTT-3.1.3-8)");
  }
  return id;
}

/**
 * Reads the will properties, topic and payload (MQTT 5.0, 3.1.3.2 to 3.1.3.4). The caller checks the
 * payload's size, and drops a will for a `$` topic to which clients cannot publish.
 */
function readWill(level: ProtocolLevel, reader: FieldReader, flags: number): Will {
  const found = level === LEVEL_5 ? readProperties(reader, PROPERTIES_OF.will) : NO_PACKET_PROPERTIES;
  const { contentType, expirySeconds, properties } = readMessageFields(found);
  const topic = reader.name();
  if (!isTopicName(topic.replace(/^\$/, "_")))
    throw new PacketRefused("invalid_topic", "the will's topic is not a topic name");
  const payload = Buffer.from(reader.binary());
  const qos = willQos(flags);
  const will = {
    topic,
    payload,
    contentType,
    qos: qos === 2 ? 2 : qos === 1 ? 1 : 0,
    retain: (flags & WILL_RETAIN_FLAG) !== 0,
    properties: Uint8Array.from(properties),
    // The broker uses 0 to mean that a will message never expires. If the client asked for expiry after 0
    // seconds, store 1 second instead.
    expirySeconds: expirySeconds === null ? 0 : Math.max(expirySeconds, 1),
    delaySeconds: found.number(Property.WillDelayInterval) ?? 0,
  } as const;
  if (hasFormatError(found, payload)) {
    throw new PacketRefused("payload_format_invalid", "a will's payload that is said to be UTF-8 and is not");
  }
  return will;
}
