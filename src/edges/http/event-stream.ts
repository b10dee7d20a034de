/**
 * Server-Sent Events as bytes (WHATWG HTML, 9.2.5 and 9.2.6). Pure. Ids and event names are ours and hold no line end; a
 * payload's own line ends (CRLF, LF, CR: all three end a line) each begin another `data:` field, which readers join with LF.
 * So text comes out with LF for every line end; whoever needs CR back byte for byte asks for the envelope.
 */
import { isUtf8 } from "node:buffer";
import type { IncomingHttpHeaders } from "node:http";
import type { ByteWriter } from "./byte-writer.js";
import { asBuffer } from "./envelope.js";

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

/** `idOnly` for an `EventSource`: Firefox and WebKit drop an id without data. A named event sets it and bypasses `onmessage`. */
export function positionEvent(id: string): string {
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

/**
 * Advances the client's last event id on a quiet stream, so that it resumes at the present. The comment repeats the id
 * for parsers that report comments but not ids without data.
 */
export function heartbeat(id: string, place = idOnly): string {
  return `:${id}\n${place(id)}`;
}

/**
 * Reports trimmed messages between two ids. With `movesOn` none is left, and the client's last id becomes `resumedAt`.
 * Without it, messages of other topics in that range follow.
 */
export function gapEvent(after: string, resumedAt: string, movesOn: boolean): string {
  const id = movesOn ? `id: ${resumedAt}\n` : "";
  return `event: gap\n${id}data: {"after":"${after}","resumedAt":"${resumedAt}"}\n\n`;
}

/** The topic was deleted; the stream ends after this. */
export function deletedEvent(topic: string): string {
  return `event: deleted\ndata: {"topic":${JSON.stringify(topic)}}\n\n`;
}

function writeLines(writer: ByteWriter, text: Uint8Array): void {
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
 * One payload as an event; a null `id` keeps the client's last id. Bytes that are not UTF-8 come as `event: binary`.
 * Each CRLF, LF or CR begins a new `data:` field, which clients join with LF; only the envelope preserves CR.
 */
export function writePayload(writer: ByteWriter, id: string | null, payload: Uint8Array): void {
  if (id !== null) {
    writer.ascii("id: ");
    writer.ascii(id);
    writer.byte(LF);
  }
  if (!isUtf8(payload)) {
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
export function writeRecord(writer: ByteWriter, id: string | null, json: string): void {
  writer.ascii(id === null ? "data: " : `id: ${id}\ndata: `);
  writer.utf8(json);
  writer.ascii("\n\n");
}
