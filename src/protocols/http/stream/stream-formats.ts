/**
 * The three formats of a stream: raw payloads or envelopes as Server-Sent Events (WHATWG HTML, 9.2.5 and 9.2.6), and
 * envelopes as NDJSON. An HTTP server has one encoder for each style, which is the key under which subscribers share a
 * batch's bytes.
 */
import { isUtf8 } from "node:buffer";
import type { IncomingHttpHeaders } from "node:http";
import { limits } from "../../../base/limits/limits.js";
import type { Broker } from "../../../replica/broker.js";
import type { StoredMessage } from "../../../state-machine/effects.js";
import type { BatchEncoder } from "../../../topics/subscriber.js";
import { asBuffer, envelopeJson } from "../message/envelope.js";
import { isEventName, marksOf } from "../message/marks.js";
import { BLANK_LINE, deletedLine, endLine, gapJson, gapLine } from "../message/ndjson.js";
import { BatchBuffer, chunkOfWritten, type SharedBytes } from "./chunked.js";
import { withEndToCome } from "./cursor.js";
import { LargeEvents } from "./large-events.js";

const CR = 13;
const LF = 10;

/** A comment: keeps proxies awake, is no event. */
export const COMMENT = ":\n\n";

/** How long a reader waits before it reconnects, milliseconds. */
export function retryField(retryMs: number): string {
  return `retry: ${retryMs}\n`;
}

/** Sets the client's last event id without an event (9.2.6), so that it can resume even before its first message. */
export function idOnly(id: string): string {
  return `id: ${id}\n\n`;
}

/** `idOnly` without the blank line, so the field joins the next event, whose own id replaces it. */
function idField(id: string): string {
  return `id: ${id}\n`;
}

/** `idOnly` for an `EventSource`: Firefox and WebKit drop an id without data. A named event sets it and bypasses `onmessage`. */
function positionEvent(id: string): string {
  return `event: position\nid: ${id}\ndata:\n\n`;
}

/**
 * Whether the client is an `EventSource`; other clients may mistake any event for a message. It accepts only this type
 * and bypasses caches (WHATWG HTML, 9.2.2) with both headers (Fetch, 4.6), which proxies must forward (RFC 9111, 5.2),
 * unlike `User-Agent`.
 */
export function isEventSource(headers: IncomingHttpHeaders): boolean {
  const { accept, pragma, "cache-control": cacheControl } = headers;
  return (
    accept === "text/event-stream" && [cacheControl, pragma].every((value) => value?.includes("no-cache"))
  );
}

const FETCH_OR_HTTPX = /^(?:Mozilla\/|node|undici|Bun\/|Deno\/|python-httpx\/)/;

/**
 * Whether the client may take every blank line for a message, against 9.2.6, as `@microsoft/fetch-event-source` and
 * `httpx-sse` do. Both ask for the type by name, through `fetch` or httpx. Other libraries need the
 * blank line to keep their place; so does `jangada sub`, which like `@jangada/client` also accepts problems.
 */
function mayMistakeBlankLines(headers: IncomingHttpHeaders): boolean {
  const { accept = "", "user-agent": agent = "" } = headers;
  const isNamed = /text\/event-stream/i.test(accept) && !accept.includes("application/problem+json");
  return isNamed && FETCH_OR_HTTPX.test(agent);
}

/** How a client is told its place: by `idOnly`, by `positionEvent`, or so that a blank line only ever ends an event. */
export type Reader = "standard" | "eventSource" | "withoutBlankLines";

export function readerOf(headers: IncomingHttpHeaders): Reader {
  if (isEventSource(headers)) return "eventSource";
  return mayMistakeBlankLines(headers) ? "withoutBlankLines" : "standard";
}

/**
 * Advances the client's last event id on a quiet stream, so that it resumes at the present. The comment repeats the id
 * for parsers that report comments but not ids without data.
 */
function heartbeat(id: string, place = idOnly): string {
  return `:${id}\n${place(id)}`;
}

/**
 * Reports trimmed messages between two ids. With `movesOn` none is left, and the client's last id becomes `resumedAt`.
 * Without it, messages of other topics in that range follow.
 */
export function gapEvent(after: string, resumedAt: string, movesOn: boolean, nothingLeft = false): string {
  const id = movesOn ? `id: ${resumedAt}\n` : "";
  return `event: gap\n${id}data: ${gapJson(after, resumedAt, nothingLeft)}\n\n`;
}

/** The topic was deleted; the stream ends after this. */
export function deletedEvent(topic: string): string {
  return `event: deleted\ndata: {"topic":${JSON.stringify(topic)}}\n\n`;
}

/** Follows the last message of a stream with `until=end`. A browser reconnects with `id`, and is answered 204. */
function endEvent(topic: string, id: string): string {
  return `event: end\nid: ${id}\ndata: {"topic":${JSON.stringify(topic)}}\n\n`;
}

/** `name` has passed `isEventName`. */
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
 * One payload as an event; a null `id` keeps the client's last id. Bytes that are not UTF-8 come as `event: binary`,
 * whatever their name: its listener would take the base64 for the text.
 * Each CRLF, LF or CR begins a new `data:` field, which clients join with LF; only the envelope preserves CR.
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

/** One record as an event. `json` is on one line: JSON escapes every line end. */
export function writeRecord(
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
export interface End {
  readonly topic: string;
  readonly position: number;
}

/** A batch as bytes, with how many messages are in them (expired ones are left out). */
export interface EncodedBatch extends SharedBytes {
  readonly messages: number;
  /** The earliest expiry among the messages, if any has one. */
  readonly staleAtMs: number | undefined;
  /** The first end among the messages, if the stream asks for one. A batch of the stream is cut off after it. */
  readonly end: End | null;
}

export interface StreamFormat {
  readonly mediaType: string;
  readonly encoder: BatchEncoder<EncodedBatch>;
  /** Shows proxies that the stream lives; the reader has everything up to `id`. */
  heartbeat(id: string): string;
  /** The first bytes. */
  readonly opening: string;
  /** Asks the client to come back at once. The next opening restores its usual wait. */
  readonly renewal: string;
  /** Tells the reader that it has everything up to `id`, so that it resumes there. */
  place(id: string): string;
  /** Retained messages, before the stream. As events they carry no id: the reader's last id must not go back to theirs. */
  retained(messages: readonly StoredMessage[]): EncodedBatch;
  /** `movesOn`: nothing is left between the two ids (a stream of one topic). `nothingLeft`: nor after them. */
  gap(after: string, resumedAt: string, movesOn: boolean, nothingLeft?: boolean): string;
  deleted(topic: string): string;
  end(topic: string, id: string): string;
}

/** What a reader has asked for. Readers with the same style share the bytes of a batch. */
export interface StreamStyle {
  /** The payload as `data:`, the envelope as `data:`, or the envelope as a line of NDJSON. */
  readonly body: "raw" | "json" | "lines";
  /** What names the events. Lines have no names. */
  readonly naming: "none" | "name" | "topic";
  readonly untilEnd: boolean;
}

export interface StreamFormats {
  /** The same object for the same arguments. Only the frames between messages depend on `reader`. */
  of(style: StreamStyle, reader?: Reader): StreamFormat;
}

type Frame = Omit<StreamFormat, "encoder" | "retained">;
type Encoding = Pick<StreamFormat, "encoder" | "retained">;
type WriteOne = (writer: BatchBuffer, message: StoredMessage, id: string, setsId: boolean) => void;

const sseFrame: Frame = {
  mediaType: EVENT_STREAM_TYPE,
  heartbeat,
  opening: `${retryField(limits.sseRetryMs)}${COMMENT}`,
  place: idOnly,
  gap: gapEvent,
  deleted: deletedEvent,
  renewal: retryField(limits.renewalRetryMs),
  end: endEvent,
};

function placedBy(place: (id: string) => string): Frame {
  const opening = `${retryField(limits.sseRetryMs)}:\n`;
  return { ...sseFrame, opening, place, heartbeat: (id) => heartbeat(id, place) };
}

const SSE_FRAMES: Readonly<Record<Reader, Frame>> = {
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
  deleted: deletedLine,
  renewal: "",
  end: endLine,
};

/** The frame of a stream with `until=end`: see `withEndToCome`. */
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

function writerOf({ body, naming }: StreamStyle, broker: Pick<Broker, "state">): WriteOne {
  const nameOf = NAMINGS[naming];
  if (body === "raw")
    return (out, message, id, setsId) =>
      writePayload(out, setsId ? id : null, message.payload, nameOf(message));
  if (body === "json")
    return (out, message, id, setsId) =>
      writeRecord(out, setsId ? id : null, envelopeJson(message, id, broker.state.calendar), nameOf(message));
  return (out, message, id) => {
    out.utf8(envelopeJson(message, id, broker.state.calendar));
    out.byte(LF);
  };
}

function encodingOf(
  broker: Pick<Broker, "eventId" | "nowMs" | "state">,
  writer: BatchBuffer,
  style: StreamStyle,
): Encoding {
  const write = writerOf(style, broker);
  const withIds = new LargeEvents<EncodedBatch>();
  const withoutIds = new LargeEvents<EncodedBatch>();
  const encode = (messages: readonly StoredMessage[], setsId: boolean, end: End | null): EncodedBatch => {
    const nowMs = broker.nowMs();
    return (setsId ? withIds : withoutIds).encoded(messages, nowMs, () =>
      writeAll(messages, setsId, end, nowMs),
    );
  };
  const writeAll = (
    messages: readonly StoredMessage[],
    setsId: boolean,
    end: End | null,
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
  // An end that has expired is not sent, but still ends the stream: the reader would else wait for ever.
  const endIn = (messages: readonly StoredMessage[]): End | null => {
    const last = style.untilEnd ? messages.find(({ properties }) => marksOf(properties).end) : undefined;
    return last === undefined ? null : { topic: last.topic.name, position: last.position };
  };
  return {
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

function kept<Value>(values: Map<string, Value>, key: string, make: () => Value): Value {
  const value = values.get(key) ?? make();
  values.set(key, value);
  return value;
}

/** The formats of one HTTP server; ids and the time come from its broker. */
export function createStreamFormats(broker: Pick<Broker, "eventId" | "nowMs" | "state">): StreamFormats {
  const writer = new BatchBuffer();
  const encodings = new Map<string, Encoding>();
  const formats = new Map<string, StreamFormat>();
  return {
    of(style, reader = "standard") {
      const { body, naming, untilEnd } = style;
      const key = `${body} ${body === "lines" ? "none" : naming} ${untilEnd}`;
      return kept(formats, `${key} ${reader}`, () => {
        const frame = body === "lines" ? lineFrame : SSE_FRAMES[reader];
        const encoding = kept(encodings, key, () => encodingOf(broker, writer, style));
        return { ...(untilEnd ? awaitingEnd(frame) : frame), ...encoding };
      });
    },
  };
}
