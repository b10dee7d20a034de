/**
 * Decodes a client's PUBLISH (MQTT 3.1.1 and 5.0, 3.3). It avoids copies, because it runs for every message.
 */

import { limits } from "../../../base/limits/limits.ts";
import { NO_PROPERTIES } from "../../../state-machine/command.ts";
import { FieldReader, malformed, protocolError } from "./field-reader.ts";
import {
  hasFormatError,
  type MessageFields,
  NO_PACKET_PROPERTIES,
  PROPERTIES_OF,
  type Properties,
  Property,
  readMessageFields,
  readProperties,
} from "./properties.ts";
import { byteAt, LEVEL_3_1_1, type ProtocolLevel, qosBits, uint16At } from "./protocol.ts";
import { type MqttRefusalCode, PacketRefused } from "./refusal.ts";

/** The reason why the message in a valid packet is rejected. The connection normally stays open. */
export interface MessageFault {
  readonly code: MqttRefusalCode;
  /** The explanation for the log and for the Reason String sent to the client. */
  readonly detail: string;
}

/**
 * A decoded PUBLISH packet. It references the receive buffer, so it is valid only until the packet handler
 * returns.
 */
export interface PublishPacket {
  readonly qos: 0 | 1 | 2;
  readonly isDup: boolean;
  readonly retain: boolean;
  /** The packet identifier, or 0 at QoS 0. */
  readonly packetId: number;
  /**
   * The offset of the topic name, which `TopicCache` decodes from `bytes[topicStart, topicEnd)`. The range is
   * empty if a topic alias replaces the name.
   */
  readonly topicStart: number;
  readonly topicEnd: number;
  /** The Topic Alias, or 0 if there is none. The caller checks it against the Topic Alias Maximum. */
  readonly topicAlias: number;
  readonly payload: Buffer;
  /** The Content Type, or "" if there is none. */
  readonly contentType: string;
  /** The Message Expiry Interval, or `null` if there is none. */
  readonly expirySeconds: number | null;
  /**
   * The encoded properties to forward to subscribers, as in `OutgoingMessage`. If they are contiguous, this
   * is a view of the packet.
   */
  readonly properties: Uint8Array;
  /** The reason to reject the message because of its properties, or `null` if there is none. */
  readonly fault: MessageFault | null;
}

const DUP_FLAG = 8;
const RETAIN_FLAG = 1;

/** The error for properties that extend beyond the buffered part of an oversized packet. */
const TOO_MANY_PROPERTIES: MessageFault = {
  code: "properties_too_large",
  detail: `more than ${limits.messagePropertiesBytesMax} bytes of properties`,
};

/** The error for a payload that is declared as UTF-8 but is not (MQTT 5.0, 3.3.2.3.2). */
const NOT_UTF_8: MessageFault = {
  code: "payload_format_invalid",
  detail: "a payload that is said to be UTF-8 and is not",
};

const NO_PAYLOAD = Buffer.alloc(0);

/**
 * Decodes a PUBLISH whose fixed header was already validated. `skipped` is the number of bytes discarded from
 * an oversized packet. Throws `PacketRefused` for a truncated packet, packet id 0 (MQTT-2.2.1-3), a packet
 * with neither topic nor alias (3.3.2.3.4), or invalid properties. `TopicCache` validates the topic name.
 */
export function readPublish(
  level: ProtocolLevel,
  first: number,
  bytes: Buffer,
  start: number,
  end: number,
  skipped = 0,
): PublishPacket {
  const bits = qosBits(first);
  const qos = bits === 2 ? 2 : bits === 1 ? 1 : 0;
  const topicStart = start + 2;
  const topicEnd = topicStart + uint16At(bytes, start);
  const bodyStart = qos === 0 ? topicEnd : topicEnd + 2;
  if (topicStart > end || bodyStart > end) throw malformed("PUBLISH is cut short");
  const packetId = qos === 0 ? 0 : uint16At(bytes, topicEnd);
  if (qos > 0 && packetId === 0) throw protocolError("PUBLISH with packet id 0");
  const isDup = (first & DUP_FLAG) !== 0;
  const retain = (first & RETAIN_FLAG) !== 0;
  let payloadStart = bodyStart;
  if (level !== LEVEL_3_1_1) {
    if (bodyStart === end) throw malformed("PUBLISH without a property length");
    if (byteAt(bytes, bodyStart) !== 0) {
      const head = { qos, isDup, retain, packetId, topicStart, topicEnd } as const;
      return withProperties(head, bytes, bodyStart, end, skipped);
    }
    if (topicStart === topicEnd) throw protocolError("PUBLISH with neither topic nor alias");
    payloadStart += 1;
  }
  return {
    qos,
    isDup,
    retain,
    packetId,
    topicStart,
    topicEnd,
    topicAlias: 0,
    payload: bytes.subarray(payloadStart, end),
    contentType: "",
    expirySeconds: null,
    properties: NO_PROPERTIES,
    fault: null,
  };
}

/** The fields of a PUBLISH that precede its properties. */
type Head = Pick<PublishPacket, "qos" | "isDup" | "retain" | "packetId" | "topicStart" | "topicEnd">;

function withProperties(
  head: Head,
  bytes: Buffer,
  start: number,
  end: number,
  skipped: number,
): PublishPacket {
  const { qos, isDup, retain, packetId, topicStart, topicEnd } = head;
  const reader = new FieldReader(bytes, start, end);
  const hasAllProperties = skipped === 0 || isSectionWhole(bytes, start, end);
  const found = hasAllProperties ? readProperties(reader, PROPERTIES_OF.publish) : NO_PACKET_PROPERTIES;
  const topicAlias = found.number(Property.TopicAlias) ?? 0;
  if (topicAlias === 0 && topicStart === topicEnd && hasAllProperties) {
    throw protocolError("PUBLISH with neither topic nor alias");
  }
  const payload = hasAllProperties ? bytes.subarray(reader.at, end) : NO_PAYLOAD;
  const { contentType, expirySeconds, properties, fault } = fieldsOf(found, payload, skipped > 0);
  return {
    qos,
    isDup,
    retain,
    packetId,
    topicStart,
    topicEnd,
    topicAlias,
    payload,
    contentType,
    expirySeconds,
    properties,
    fault: hasAllProperties ? fault : TOO_MANY_PROPERTIES,
  };
}

/** Returns whether the length-prefixed property list at `start` lies entirely before `end`. */
function isSectionWhole(bytes: Buffer, start: number, end: number): boolean {
  const reader = new FieldReader(bytes, start, end);
  const length = reader.variableInteger();
  return reader.at + length <= end;
}

/**
 * Extracts a message's content type, expiry and other properties from a PUBLISH. A reason to reject the
 * message is returned in `fault` instead of being thrown.
 *
 * `isCut` means that the payload was too large and has been truncated, so it is not checked for valid UTF-8.
 */
function fieldsOf(
  found: Properties,
  payload: Buffer,
  isCut: boolean,
): MessageFields & Pick<PublishPacket, "fault"> {
  try {
    const { contentType, expirySeconds, properties } = readMessageFields(found);
    const fault = !isCut && hasFormatError(found, payload) ? NOT_UTF_8 : null;
    return { contentType, expirySeconds, properties, fault };
  } catch (error) {
    if (!(error instanceof PacketRefused)) throw error;
    const fault = { code: error.code, detail: error.message };
    return { contentType: "", expirySeconds: null, properties: NO_PROPERTIES, fault };
  }
}
