/**
 * Properties (MQTT 5.0, 2.2.2): their types, the client packets that may carry each, and a reader that
 * enforces both.
 */

import { isUtf8 } from "node:buffer";
import { limits } from "../../../base/limits/limits.ts";
import { isWildcard } from "../../../base/topic-names/topic-name.ts";
import { NO_PROPERTIES } from "../../../state-machine/command.ts";
import { type FieldReader, malformed, protocolError } from "./field-reader.ts";
import { PacketRefused } from "./refusal.ts";

/** The property identifiers (MQTT 5.0, 2.2.2.2). */
export const Property = {
  PayloadFormatIndicator: 0x01,
  MessageExpiryInterval: 0x02,
  ContentType: 0x03,
  ResponseTopic: 0x08,
  CorrelationData: 0x09,
  SubscriptionIdentifier: 0x0b,
  SessionExpiryInterval: 0x11,
  AssignedClientIdentifier: 0x12,
  ServerKeepAlive: 0x13,
  AuthenticationMethod: 0x15,
  AuthenticationData: 0x16,
  RequestProblemInformation: 0x17,
  WillDelayInterval: 0x18,
  RequestResponseInformation: 0x19,
  ResponseInformation: 0x1a,
  ServerReference: 0x1c,
  ReasonString: 0x1f,
  ReceiveMaximum: 0x21,
  TopicAliasMaximum: 0x22,
  TopicAlias: 0x23,
  MaximumQos: 0x24,
  RetainAvailable: 0x25,
  UserProperty: 0x26,
  MaximumPacketSize: 0x27,
  WildcardSubscriptionAvailable: 0x28,
  SubscriptionIdentifierAvailable: 0x29,
  SharedSubscriptionAvailable: 0x2a,
} as const;
export type Property = (typeof Property)[keyof typeof Property];

/**
 * The data type of a property's value. "name" is a string without control characters, "pair" is two strings,
 * and "flag" is a byte that must be 0 or 1.
 */
type Form = "flag" | "byte" | "uint16" | "uint32" | "variable" | "text" | "name" | "binary" | "pair";

const FORMS: ReadonlyMap<number, Form> = new Map<Property, Form>([
  [Property.PayloadFormatIndicator, "flag"],
  [Property.MessageExpiryInterval, "uint32"],
  [Property.ContentType, "text"],
  [Property.ResponseTopic, "name"],
  [Property.CorrelationData, "binary"],
  [Property.SubscriptionIdentifier, "variable"],
  [Property.SessionExpiryInterval, "uint32"],
  [Property.AssignedClientIdentifier, "text"],
  [Property.ServerKeepAlive, "uint16"],
  [Property.AuthenticationMethod, "text"],
  [Property.AuthenticationData, "binary"],
  [Property.RequestProblemInformation, "flag"],
  [Property.WillDelayInterval, "uint32"],
  [Property.RequestResponseInformation, "flag"],
  [Property.ResponseInformation, "text"],
  [Property.ServerReference, "text"],
  [Property.ReasonString, "text"],
  [Property.ReceiveMaximum, "uint16"],
  [Property.TopicAliasMaximum, "uint16"],
  [Property.TopicAlias, "uint16"],
  [Property.MaximumQos, "byte"],
  [Property.RetainAvailable, "byte"],
  [Property.UserProperty, "pair"],
  [Property.MaximumPacketSize, "uint32"],
  [Property.WildcardSubscriptionAvailable, "byte"],
  [Property.SubscriptionIdentifierAvailable, "byte"],
  [Property.SharedSubscriptionAvailable, "byte"],
]);

/**
 * The properties that are forwarded to subscribers verbatim (MQTT 5.0, 3.3.2.3). The others are meant for the
 * server, or are stored in separate fields.
 */
const FORWARDED: ReadonlySet<number> = new Set([
  Property.PayloadFormatIndicator,
  Property.ResponseTopic,
  Property.CorrelationData,
  Property.UserProperty,
]);

/**
 * The properties for which the value 0 is a protocol error (MQTT 5.0, 3.1.2.11.3, 3.1.2.11.4 and 3.8.2.1.2).
 */
const NEVER_ZERO: ReadonlySet<number> = new Set([
  Property.ReceiveMaximum,
  Property.MaximumPacketSize,
  Property.SubscriptionIdentifier,
]);

/** The property identifiers that a packet type allows. */
export type PropertyRules = ReadonlySet<number>;

function rules(...allowed: readonly Property[]): PropertyRules {
  return new Set<number>([...allowed, Property.UserProperty]);
}

/** The properties allowed in each packet type that clients send (MQTT 5.0, 2.2.2.2, table 2-4). */
export const PROPERTIES_OF = {
  connect: rules(
    Property.SessionExpiryInterval,
    Property.AuthenticationMethod,
    Property.AuthenticationData,
    Property.RequestProblemInformation,
    Property.RequestResponseInformation,
    Property.ReceiveMaximum,
    Property.TopicAliasMaximum,
    Property.MaximumPacketSize,
  ),
  will: rules(
    Property.PayloadFormatIndicator,
    Property.MessageExpiryInterval,
    Property.ContentType,
    Property.ResponseTopic,
    Property.CorrelationData,
    Property.WillDelayInterval,
  ),
  publish: rules(
    Property.PayloadFormatIndicator,
    Property.MessageExpiryInterval,
    Property.ContentType,
    Property.ResponseTopic,
    Property.CorrelationData,
    Property.TopicAlias,
  ),
  acknowledgement: rules(Property.ReasonString),
  subscribe: rules(Property.SubscriptionIdentifier),
  unsubscribe: rules(),
  disconnect: rules(Property.SessionExpiryInterval, Property.ServerReference, Property.ReasonString),
  auth: rules(Property.AuthenticationMethod, Property.AuthenticationData, Property.ReasonString),
} as const;

type Value = number | string | Buffer;

export class Properties {
  readonly #values: ReadonlyMap<number, Value>;
  /**
   * The properties to forward to subscribers, in their wire encoding and original order (MQTT-3.3.2-18). If
   * they are contiguous, this is a view of the packet.
   */
  readonly forwarded: Uint8Array;

  constructor(values: ReadonlyMap<number, Value>, forwarded: Uint8Array) {
    this.#values = values;
    this.forwarded = forwarded;
  }

  number(id: Property): number | undefined {
    const value = this.#values.get(id);
    return typeof value === "number" ? value : undefined;
  }

  text(id: Property): string | undefined {
    const value = this.#values.get(id);
    return typeof value === "string" ? value : undefined;
  }

  /** Returns the value of a binary property as a view of the packet, without copying. */
  binary(id: Property): Buffer | undefined {
    const value = this.#values.get(id);
    return value instanceof Buffer ? value : undefined;
  }
}

export const NO_PACKET_PROPERTIES = new Properties(new Map(), NO_PROPERTIES);

/**
 * Reads the property length and the properties. Throws `PacketRefused` for an unreadable, unknown or
 * misplaced property (malformed, 2.2.2.2), and for a duplicate or an invalid value (protocol error).
 */
export function readProperties(reader: FieldReader, rules: PropertyRules): Properties {
  const length = reader.variableInteger();
  if (length === 0) return NO_PACKET_PROPERTIES;
  const section = reader.section(length);
  const values = new Map<number, Value>();
  const runs = new ForwardedRuns(section);
  while (!section.isAtEnd) {
    const start = section.at;
    const id = section.variableInteger();
    const form = FORMS.get(id);
    if (form === undefined) throw malformed(`property ${id}, which does not exist`);
    const value = readValue(section, form);
    if (!rules.has(id)) throw misplaced(id, rules);
    if (FORWARDED.has(id)) runs.add(start, section.at);
    if (value === null) continue;
    if (values.has(id)) throw protocolError(`property ${id} twice`);
    checkValue(id, form, value);
    values.set(id, value);
  }
  return new Properties(values, runs.joined());
}

/** Reads one property value. Returns `null` for a string pair, which is validated but not decoded. */
function readValue(section: FieldReader, form: Form): Value | null {
  switch (form) {
    case "flag":
    case "byte":
      return section.uint8();
    case "uint16":
      return section.uint16();
    case "uint32":
      return section.uint32();
    case "variable":
      return section.variableInteger();
    case "text":
      return section.text();
    case "name":
      return section.name();
    case "binary":
      return section.binary();
    case "pair":
      section.skipText();
      section.skipText();
      return null;
  }
}

function checkValue(id: number, form: Form, value: Value): void {
  if (form === "flag" && value !== 0 && value !== 1) throw protocolError(`property ${id} of ${value}`);
  if (value === 0 && NEVER_ZERO.has(id)) throw protocolError(`property ${id} of 0`);
  if (value === 0 && id === Property.TopicAlias) {
    throw new PacketRefused("topic_alias_invalid", "topic alias 0 (MQTT-3.3.2-8)");
  }
  // A response topic must be a topic name (MQTT-3.3.2-14); this broker's own limits on names do not apply.
  if (form === "name" && (value === "" || isWildcard(String(value)))) {
    throw protocolError("a response topic that is no topic name");
  }
}

function misplaced(id: number, rules: PropertyRules): PacketRefused {
  // Report a protocol error instead of a malformed packet: a Subscription Identifier is valid in PUBLISH, but
  // only from a server.
  if (id === Property.SubscriptionIdentifier && rules === PROPERTIES_OF.publish) {
    return protocolError("PUBLISH with a subscription identifier, which servers send (MQTT-3.3.4-6)");
  }
  return malformed(`property ${id}, which this packet may not have`);
}

/** Collects the byte ranges of forwarded properties, joining adjacent ones. */
class ForwardedRuns {
  readonly #section: FieldReader;
  readonly #runs: Buffer[] = [];
  #from = 0;
  #to = 0;

  constructor(section: FieldReader) {
    this.#section = section;
  }

  add(from: number, to: number): void {
    if (from !== this.#to) {
      this.#close();
      this.#from = from;
    }
    this.#to = to;
  }

  joined(): Uint8Array {
    this.#close();
    const [first, second] = this.#runs;
    if (first === undefined) return NO_PROPERTIES;
    return second === undefined ? first : Buffer.concat(this.#runs);
  }

  #close(): void {
    if (this.#to > this.#from) this.#runs.push(this.#section.view(this.#from, this.#to));
  }
}

export interface MessageFields {
  /** The Content Type, or "" if there is none. */
  readonly contentType: string;
  /** The Message Expiry Interval, or `null` if there is none. */
  readonly expirySeconds: number | null;
  /**
   * The encoded properties to forward to subscribers, as in `OutgoingMessage`. This may be a view of the
   * packet.
   */
  readonly properties: Uint8Array;
}

/**
 * Returns the message fields from the properties of a PUBLISH or will message (MQTT 5.0, 3.3.2.3 and
 * 3.1.3.2). Throws `PacketRefused` with `properties_too_large` if they exceed the size limits.
 */
export function readMessageFields(found: Properties): MessageFields {
  const contentType = found.text(Property.ContentType) ?? "";
  if (Buffer.byteLength(contentType) > limits.contentTypeBytesMax) {
    throw new PacketRefused("properties_too_large", "a content type that is too long");
  }
  if (found.forwarded.length > limits.messagePropertiesBytesMax) {
    throw new PacketRefused("properties_too_large", `${found.forwarded.length} bytes of properties`);
  }
  const expirySeconds = found.number(Property.MessageExpiryInterval) ?? null;
  return { contentType, expirySeconds, properties: found.forwarded };
}

/**
 * Returns whether the payload is declared as UTF-8 but is not valid UTF-8 (MQTT 5.0, 3.3.2.3.2). Unlike an
 * MQTT string, a payload may contain NUL.
 */
export function hasFormatError(found: Properties, payload: Uint8Array): boolean {
  return found.number(Property.PayloadFormatIndicator) === 1 && !isUtf8(payload);
}
