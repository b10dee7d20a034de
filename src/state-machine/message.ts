/**
 * The message type, and the functions that build and copy it. A message that is built here gets a new field
 * without further changes, and has the same V8 object shape as all others, which keeps delivery fast.
 *
 * To add a field, give it a default in `createMessage`. The compiler then points to each stored format. Only
 * the store's decoders write out a `StoredMessage` themselves, because they run for every message read.
 */
import { NO_PROPERTIES } from "./message-properties.ts";
import { BROKER_PUBLISHER, type Publisher } from "./publisher.ts";

/** Identifies a topic. `id` is never reused, even after the topic is deleted. */
export interface TopicRef {
  readonly id: number;
  readonly name: string;
}

/** The part of a message that says nothing about its delivery. A reply and a dead letter have only this. */
export interface MessageContent {
  /** The payload bytes, exactly as published. */
  readonly payload: Uint8Array;
  /** The payload's media type, or "" if the publisher gave none. */
  readonly contentType: string;
  /**
   * The message's MQTT 5 properties in wire format, without the length prefix (MQTT 5.0, 2.2.2). They may
   * include the Payload Format Indicator, Response Topic, Correlation Data and User Properties in their
   * original order, or be empty. Content type and expiry have their own fields.
   */
  readonly properties: Uint8Array;
}

/** A message as submitted by its publisher. */
export interface OutgoingMessage extends MessageContent {
  /** The QoS of the publish, which is the highest QoS at which subscribers receive the message. */
  readonly qos: 0 | 1 | 2;
  /**
   * Whether the message becomes the topic's retained message. With an empty payload, it deletes the retained
   * message (MQTT 3.1.1, 3.3.1.3).
   */
  readonly retain: boolean;
  /** The log time from which the message is no longer delivered, or 0 if it never expires. */
  readonly expiresAtMs: number;
}

/** What the state machine adds to a message when it appends it to a topic. */
export interface Placement {
  /** The message's sequence number in the stream of all topics, starting at 1. */
  readonly position: number;
  /** The message's sequence number within its topic, starting at 0 and without gaps. */
  readonly offset: number;
  readonly topic: TopicRef;
  readonly timestampMs: number;
  /**
   * The number of the publishing session, or 0 if there is none. MQTT's No Local option uses it. A retained
   * message may outlive the session, so it holds a hash of the client id instead (`clientNumberOf`).
   */
  readonly sessionNumber: number;
  /** Who published the message, or null if that was not recorded. */
  readonly publisher: Publisher | null;
}

/** A committed message. The same object goes to the store and to every live subscriber. */
export interface StoredMessage extends OutgoingMessage, Placement {}

/** Builds a message from the given fields, and ignores any others. The defaults are those of an HTTP publish. */
export function createMessage({
  payload,
  contentType = "",
  qos = 1,
  retain = false,
  expiresAtMs = 0,
  properties = NO_PROPERTIES,
}: Pick<OutgoingMessage, "payload"> & Partial<OutgoingMessage>): OutgoingMessage {
  return { payload, contentType, qos, retain, expiresAtMs, properties };
}

export function storedMessage(message: OutgoingMessage, placement: Placement): StoredMessage {
  return {
    position: placement.position,
    offset: placement.offset,
    topic: placement.topic,
    timestampMs: placement.timestampMs,
    payload: message.payload,
    contentType: message.contentType,
    qos: message.qos,
    retain: message.retain,
    expiresAtMs: message.expiresAtMs,
    properties: message.properties,
    sessionNumber: placement.sessionNumber,
    publisher: placement.publisher,
  };
}

/** Copies a stored message. Use this instead of a spread, which would miss the getters of a retained message. */
export function copyMessage(message: StoredMessage, changes?: Partial<StoredMessage>): StoredMessage {
  return Object.assign(storedMessage(message, message), changes);
}

/** Builds a message of the broker that is delivered without being stored, and so has no position. */
export function transientMessage(
  topic: string,
  timestampMs: number,
  message: OutgoingMessage,
): StoredMessage {
  const placement = {
    position: 0,
    offset: 0,
    topic: { id: 0, name: topic },
    timestampMs,
    sessionNumber: 0,
    publisher: BROKER_PUBLISHER,
  };
  return storedMessage(message, placement);
}

/**
 * Returns a message's size for memory limits. Properties are included, because they may be larger than the
 * payload.
 */
export function bodyBytes({ payload, properties }: Pick<MessageContent, "payload" | "properties">): number {
  return payload.length + properties.length;
}
