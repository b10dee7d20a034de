/**
 * Encodes the three stream formats: raw payloads or JSON records as Server-Sent Events (WHATWG HTML, 9.2.5
 * and 9.2.6), and JSON records as NDJSON. An HTTP server has one encoder per `StreamStyle`, and subscribers
 * with the same encoder share a batch's encoded bytes.
 */

import { isUtf8 } from "node:buffer";
import type { IncomingHttpHeaders } from "node:http";
import { limits } from "../../../base/limits/limits.ts";
import { isEventSource } from "../../../base/runtime/sse-clients.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { BatchEncoder } from "../../../topics/subscriber.ts";
import { asBuffer, envelopeJson } from "../message/envelope.ts";
import { isEventName, marksOf } from "../message/marks.ts";
import { BLANK_LINE, deletedLine, endLine, gapJson, gapLine } from "../message/ndjson.ts";
import { presenceUserField } from "../message/presence-user.ts";
import { BatchBuffer, chunkOfWritten, type SharedBytes } from "./chunked.ts";
import { withEndToCome } from "./cursor.ts";
import { LargeEvents } from "./large-events.ts";

const CR = 13;
const LF = 10;

/** An empty SSE comment. It keeps proxies from timing out, and triggers no event. */
export const COMMENT = ":\n\n";

/** Returns the SSE `retry` field, which sets the client's reconnect delay in milliseconds. */
export function retryField(retryMs: number): string {
  return `retry: ${retryMs}\n`;
}

/**
 * Returns an SSE block that sets the client's last event id without dispatching an event (WHATWG HTML,
 * 9.2.6), so that the client can resume even before its first message.
 */
export function idOnly(id: string): string {
  return `id: ${id}\n\n`;
}

/**
 * Returns an SSE `id:` line without the blank line that ends an event, for clients that mistake every blank
 * line for a message. The line becomes part of the next event, whose own id overrides it.
 */
function idField(id: string): string {
  return `id: ${id}\n`;
}

/**
 * Returns an empty SSE event that only updates a browser's last event id. It needs a `data` field, because
 * Firefox and WebKit otherwise ignore the id. It is named `position`, so that it does not reach the page's
 * `onmessage` handler.
 */
function positionEvent(id: string): string {
  return `event: position\nid: ${id}\ndata:\n\n`;
}

const FETCH_OR_HTTPX = /^(?:Mozilla\/|node|undici|Bun\/|Deno\/|python-httpx\/)/;

/**
 * Returns whether the SSE client may be `@microsoft/fetch-event-source` or `httpx-sse`, judging by its
 * headers. Those libraries report an empty message for each blank line, contrary to WHATWG HTML, 9.2.6. The
 * server therefore omits the blank line after a lone `id:` line for them.
 *
 * Other clients need that blank line to update their last event id, so they must not match. This project's
 * own clients have similar user agents, and are told apart by `application/problem+json` in `Accept`.
 */
function mayMistakeBlankLines(headers: IncomingHttpHeaders): boolean {
  const { accept = "", "user-agent": agent = "" } = headers;
  const isNamed = /text\/event-stream/i.test(accept) && !accept.includes("application/problem+json");
  return isNamed && FETCH_OR_HTTPX.test(agent);
}

/**
 * The kinds of SSE client. They differ in what the server must send to update their last event id without
 * delivering a message:
 *
 * - "standard": an `id:` line, then a blank line.
 * - "eventSource": an event named `position`.
 * - "withoutBlankLines": only an `id:` line.
 */
export type SseClientKind = "standard" | "eventSource" | "withoutBlankLines";

export function sseClientKindOf(headers: IncomingHttpHeaders): SseClientKind {
  if (isEventSource((name) => headers[name])) return "eventSource";
  return mayMistakeBlankLines(headers) ? "withoutBlankLines" : "standard";
}

/**
 * Returns the SSE heartbeat for an idle stream, which tells the client to resume after `id` if it reconnects.
 * `place` returns the SSE lines that set the client's last event id.
 *
 * The id is also sent as an SSE comment, for client libraries that expose comments but ignore an event
 * without data.
 */
function heartbeat(id: string, place = idOnly): string {
  return `:${id}\n${place(id)}`;
}

/**
 * Returns the SSE `gap` event, which tells the client that retention deleted messages between the event ids
 * `after` and `resumedAt`. If `nothingLeft` is true, it also says that no later messages are stored.
 *
 * If `movesOn` is true, the event sets the client's last event id to `resumedAt`. Pass false for a stream of
 * several topics. Another topic may still have messages before `resumedAt`, and a reconnect from that id
 * would skip them.
 */
export function gapEvent(after: string, resumedAt: string, movesOn: boolean, nothingLeft = false): string {
  const id = movesOn ? `id: ${resumedAt}\n` : "";
  return `event: gap\n${id}data: ${gapJson(after, resumedAt, nothingLeft)}\n\n`;
}

/** Returns a named SSE event that has JSON data and no id. */
export function noticeEvent(name: string, data: object): string {
  return `event: ${name}\ndata: ${JSON.stringify(data)}\n\n`;
}

/** Returns the SSE event which reports that the topic was deleted. It is the stream's last event. */
export function deletedEvent(topic: string): string {
  return noticeEvent("deleted", { topic });
}

/**
 * Returns the SSE `end` event, which follows the last message of a stream with `until=end`. A browser then
 * reconnects with `id` and gets a 204, which stops it from retrying.
 */
function endEvent(topic: string, id: string): string {
  return `event: end\nid: ${id}\ndata: {"topic":${JSON.stringify(topic)}}\n\n`;
}

/** Writes the SSE `event:` field. `name` must already have been validated with `isEventName`. */
function writeName(writer: BatchBuffer, name: string): void {
  writer.ascii("event: ");
  writer.utf8(name);
  writer.byte(LF);
}

function writeLines(writer: BatchBuffer, text: Uint8Array): void {
  let start = 0;
  for (let i = 0; i <= text.length; i += 1) {
    const byte = text[i];
    if (byte !== LF && byte !== CR && byte !== undefined) continue;
    writer.ascii("data: ");
    writer.bytes(text.subarray(start, i));
    writer.byte(LF);
    if (byte === CR && text[i + 1] === LF) i += 1;
    start = i + 1;
  }
}

/**
 * Writes a message's raw payload as an SSE event, with the optional event name `name`. A null `id` leaves the
 * client's last event id unchanged.
 *
 * A payload that is not UTF-8 is sent in base64. Its event is named `binary` instead of `name`, so that the
 * client knows to decode it.
 *
 * SSE cannot carry a carriage return, so the client receives every line break as LF. Clients that need the
 * exact text must use the JSON format.
 */
export function writePayload(
  writer: BatchBuffer,
  id: string | null,
  payload: Uint8Array,
  name: string | null = null,
): void {
  if (id !== null) {
    writer.ascii("id: ");
    writer.ascii(id);
    writer.byte(LF);
  }
  const isText = isUtf8(payload);
  if (isText && name !== null) writeName(writer, name);
  if (!isText) {
    writer.ascii("event: binary\ndata: ");
    writer.utf8(asBuffer(payload).toString("base64"));
    writer.byte(LF);
  } else if (payload.indexOf(LF) === -1 && payload.indexOf(CR) === -1) {
    writer.ascii("data: ");
    writer.bytes(payload);
    writer.byte(LF);
  } else writeLines(writer, payload);
  writer.byte(LF);
}

/** Writes a JSON record as an SSE event. One `data:` field is enough, because JSON escapes line breaks. */
export function writeRecordEvent(
  writer: BatchBuffer,
  id: string | null,
  json: string,
  name: string | null = null,
): void {
  if (name !== null) writeName(writer, name);
  writer.ascii(id === null ? "data: " : `id: ${id}\ndata: `);
  writer.utf8(json);
  writer.ascii("\n\n");
}

export const EVENT_STREAM_TYPE = "text/event-stream";
export const NDJSON_TYPE = "application/x-ndjson";

/** The message that ends a stream with `until=end`. */
export interface StreamEnd {
  readonly topic: string;
  readonly position: number;
}

/** An encoded batch and the number of messages in it. Expired messages are omitted. */
export interface EncodedBatch extends SharedBytes {
  readonly messages: number;
  /**
   * The earliest time at which one of this batch's messages expires, which makes the encoded bytes out of
   * date. It is `undefined` if none of them expires.
   */
  readonly staleAtMs: number | undefined;
  /**
   * The message in this batch at which the event stream stops, or `null` if there is none. Only a stream with
   * `?until=end` stops, at the first message that its publisher flagged as final.
   *
   * The batch is cut off after that message, unless it is a batch of retained messages.
   */
  readonly end: StreamEnd | null;
}

export interface StreamFormat {
  readonly mediaType: string;
  /** Whether the records have `publisher`, for which the client needs a permission. */
  readonly withPublisher: boolean;
  readonly encoder: BatchEncoder<EncodedBatch>;
  /**
   * Returns a heartbeat, which keeps proxies from timing out. The client has been sent every message up to
   * `id`.
   */
  heartbeat(id: string): string;
  /** The text that is sent at the start of every stream. */
  readonly opening: string;
  /**
   * The text to send just before the server ends a stream to force its client to reconnect. For SSE, it is a
   * `retry` field with a short delay, so that the client comes back promptly. The next stream restores the
   * normal delay. For NDJSON, it is empty.
   */
  readonly renewal: string;
  /**
   * Returns the text that sets an SSE client's last event id, so that the client resumes after `id` when it
   * reconnects. For NDJSON, the text is empty.
   */
  place(id: string): string;
  /**
   * Encodes the retained messages that precede the live stream. Their SSE events have no `id` field, because
   * the client's last event id must not move backwards.
   */
  retained(messages: readonly StoredMessage[]): EncodedBatch;
  /**
   * Returns the event which tells the client that messages between the event ids `after` and `resumedAt` were
   * deleted. If `movesOn` is true, an SSE client will resume after `resumedAt` when it reconnects. If
   * `nothingLeft` is true, the event also says that no later messages are stored.
   */
  gap(after: string, resumedAt: string, movesOn: boolean, nothingLeft?: boolean): string;
  /** Returns an event that is not a message. In NDJSON, it is an object whose only field is `name`. */
  notice(name: string, data: object): string;
  deleted(topic: string): string;
  end(topic: string, id: string): string;
}

/**
 * The encoding options that a stream's client has requested. Clients with the same style share a batch's
 * encoded bytes.
 */
export interface StreamStyle {
  /**
   * How each message is sent: as its raw payload in SSE, as a JSON record in SSE, or as a JSON record in
   * NDJSON.
   */
  readonly body: "raw" | "json" | "lines";
  /**
   * The source of SSE event names: none, the publisher's event name, or the topic. It is ignored for NDJSON.
   */
  readonly naming: "none" | "name" | "topic";
  readonly untilEnd: boolean;
  /** Whether each JSON record has the message's publisher. */
  readonly withPublisher?: boolean;
  /** Whether the JSON records of retained messages have `presenceUser`. */
  readonly withPresenceUser?: boolean;
}

export interface StreamFormats {
  /**
   * Returns the object that formats an event stream with the options in `style`, such as raw payloads or
   * JSON. `reader` adapts heartbeats and other control output to the quirks of the client's SSE library. It
   * does not affect how messages are encoded.
   */
  of(style: StreamStyle, reader?: SseClientKind): StreamFormat;
}

type Encoding = Pick<StreamFormat, "encoder" | "retained" | "withPublisher">;
type Frame = Omit<StreamFormat, keyof Encoding>;
type WriteOne = (writer: BatchBuffer, message: StoredMessage, id: string, setsId: boolean) => void;

const sseFrame: Frame = {
  mediaType: EVENT_STREAM_TYPE,
  heartbeat,
  opening: `${retryField(limits.sseRetryMs)}${COMMENT}`,
  place: idOnly,
  gap: gapEvent,
  notice: noticeEvent,
  deleted: deletedEvent,
  renewal: retryField(limits.renewalRetryMs),
  end: endEvent,
};

function placedBy(place: (id: string) => string): Frame {
  const opening = `${retryField(limits.sseRetryMs)}:\n`;
  return { ...sseFrame, opening, place, heartbeat: (id) => heartbeat(id, place) };
}

const SSE_FRAMES: Readonly<Record<SseClientKind, Frame>> = {
  standard: sseFrame,
  eventSource: placedBy(positionEvent),
  withoutBlankLines: placedBy(idField),
};

const lineFrame: Frame = {
  mediaType: NDJSON_TYPE,
  heartbeat: () => BLANK_LINE,
  opening: BLANK_LINE,
  place: () => "",
  gap: (after, resumedAt, _movesOn, nothingLeft) => gapLine(after, resumedAt, nothingLeft),
  notice: (name, data) => `${JSON.stringify({ [name]: data })}\n`,
  deleted: deletedLine,
  renewal: "",
  end: endLine,
};

/**
 * Adapts an output format for a stream with `?until=end`, which runs until a message flagged as final. It
 * appends `~open` to event ids that are sent without a message, as in heartbeats. When a client reconnects
 * with such an id, the server knows that the final message is still to come.
 */
function awaitingEnd(frame: Frame): Frame {
  return {
    ...frame,
    place: (id) => frame.place(withEndToCome(id)),
    heartbeat: (id) => frame.heartbeat(withEndToCome(id)),
  };
}

const NAMINGS: Readonly<Record<StreamStyle["naming"], (message: StoredMessage) => string | null>> = {
  none: () => null,
  name: ({ properties }) => marksOf(properties).event,
  topic: ({ topic: { name } }) => (isEventName(name) ? name : null),
};

function writerOf(style: StreamStyle, broker: Pick<NodeBroker, "state">): WriteOne {
  const { body, naming, withPublisher, withPresenceUser } = style;
  const recordOf = (message: StoredMessage, id: string): string =>
    envelopeJson(
      message,
      id,
      broker.state.calendar,
      withPublisher,
      withPresenceUser ? presenceUserField(message) : "",
    );
  const nameOf = NAMINGS[naming];
  if (body === "raw")
    return (out, message, id, setsId) =>
      writePayload(out, setsId ? id : null, message.payload, nameOf(message));
  if (body === "json")
    return (out, message, id, setsId) =>
      writeRecordEvent(out, setsId ? id : null, recordOf(message, id), nameOf(message));
  return (out, message, id) => {
    out.utf8(recordOf(message, id));
    out.byte(LF);
  };
}

function encodingOf(
  broker: Pick<NodeBroker, "eventId" | "nowMs" | "state">,
  writer: BatchBuffer,
  style: StreamStyle,
): Encoding {
  const write = writerOf(style, broker);
  const withIds = new LargeEvents<EncodedBatch>();
  const withoutIds = new LargeEvents<EncodedBatch>();
  const encode = (
    messages: readonly StoredMessage[],
    setsId: boolean,
    end: StreamEnd | null,
  ): EncodedBatch => {
    const nowMs = broker.nowMs();
    return (setsId ? withIds : withoutIds).encoded(messages, nowMs, () =>
      writeAll(messages, setsId, end, nowMs),
    );
  };
  const writeAll = (
    messages: readonly StoredMessage[],
    setsId: boolean,
    end: StreamEnd | null,
    nowMs: number,
  ): EncodedBatch => {
    let written = 0;
    let staleAtMs: number | undefined;
    writer.reset();
    for (const message of messages) {
      const { expiresAtMs } = message;
      if (expiresAtMs !== 0) {
        if (expiresAtMs <= nowMs) continue;
        staleAtMs = Math.min(expiresAtMs, staleAtMs ?? expiresAtMs);
      }
      write(writer, message, broker.eventId(message.position), setsId);
      written += 1;
    }
    const { framed, bare } = chunkOfWritten(writer);
    return { framed, bare, messages: written, staleAtMs, end };
  };
  // Find the first message flagged as final, at which a stream with `?until=end` stops. It counts even if it
  // has expired and is therefore not sent. The client would otherwise wait for it forever.
  const endIn = (messages: readonly StoredMessage[]): StreamEnd | null => {
    const last = style.untilEnd ? messages.find(({ properties }) => marksOf(properties).end) : undefined;
    return last === undefined ? null : { topic: last.topic.name, position: last.position };
  };
  return {
    withPublisher: style.withPublisher === true,
    encoder: {
      encode(messages) {
        const end = endIn(messages);
        return encode(
          end === null ? messages : messages.filter((it) => it.position <= end.position),
          true,
          end,
        );
      },
      isStale: ({ staleAtMs }) => staleAtMs !== undefined && staleAtMs <= broker.nowMs(),
    },
    retained: (messages) => encode(messages, false, endIn(messages)),
  };
}

function getOrCreate<Value>(values: Map<string, Value>, key: string, make: () => Value): Value {
  const value = values.get(key) ?? make();
  values.set(key, value);
  return value;
}

/** Creates the stream formats for one HTTP server. `broker` supplies event ids and the current time. */
export function createStreamFormats(broker: Pick<NodeBroker, "eventId" | "nowMs" | "state">): StreamFormats {
  const writer = new BatchBuffer();
  const encodings = new Map<string, Encoding>();
  const formats = new Map<string, StreamFormat>();
  return {
    of(style, reader = "standard") {
      const { body, naming, untilEnd, withPublisher = false, withPresenceUser = false } = style;
      const key = `${body} ${body === "lines" ? "none" : naming} ${untilEnd} ${withPublisher} ${withPresenceUser}`;
      return getOrCreate(formats, `${key} ${reader}`, () => {
        const frame = body === "lines" ? lineFrame : SSE_FRAMES[reader];
        const encoding = getOrCreate(encodings, key, () => encodingOf(broker, writer, style));
        return { ...(untilEnd ? awaitingEnd(frame) : frame), ...encoding };
      });
    },
  };
}
