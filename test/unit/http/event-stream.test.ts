/** Tests the Server-Sent Events encoding by parsing its output with the eventsource-parser library. */
import { createParser, type EventSourceMessage } from "eventsource-parser";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { BatchBuffer } from "../../../src/protocols/http/stream/chunked.ts";
import {
  COMMENT,
  deletedEvent,
  gapEvent,
  idOnly,
  retryField,
  writePayload,
  writeRecordEvent,
} from "../../../src/protocols/http/stream/stream-formats.ts";
import { anyText } from "../../support/any-text.ts";

function written(write: (writer: BatchBuffer) => void): string {
  const writer = new BatchBuffer();
  write(writer);
  const bytes = Buffer.alloc(writer.length);
  writer.copyTo(bytes, 0);
  return bytes.toString("utf8");
}

function parsed(text: string): EventSourceMessage[] {
  const events: EventSourceMessage[] = [];
  createParser({ onEvent: (event) => events.push(event) }).feed(text);
  return events;
}

const payloadEvent = (payload: Uint8Array | string, id: string | null = "7-0-abcd"): string =>
  written((writer) => writePayload(writer, id, Buffer.from(payload)));

describe("a payload as an event", () => {
  it.each([
    ["text", "hello", "data: hello\n\n"],
    ["no bytes", "", "data: \n\n"],
    ["a leading space, which the parser must not strip", " x", "data:  x\n\n"],
    ["LF", "a\nb", "data: a\ndata: b\n\n"],
    ["CRLF", "a\r\nb", "data: a\ndata: b\n\n"],
    ["CR", "a\rb", "data: a\ndata: b\n\n"],
    ["LF CR", "a\n\rb", "data: a\ndata: \ndata: b\n\n"],
    ["a trailing LF", "a\n", "data: a\ndata: \n\n"],
    ["a trailing CR", "a\r", "data: a\ndata: \n\n"],
    ["only line breaks", "\r\n\n", "data: \ndata: \ndata: \n\n"],
    [
      "lines that look like SSE fields",
      "x\nid: 9\nevent: evil",
      "data: x\ndata: id: 9\ndata: event: evil\n\n",
    ],
    ["NUL and control characters", "\0\u0001\t", "data: \0\u0001\t\n\n"],
    ["non-ASCII text", "praça ⛵", "data: praça ⛵\n\n"],
    ["U+2028, which is not an SSE line break", "a\u2028b", "data: a\u2028b\n\n"],
  ])("is encoded correctly with %s", (_name, payload, expected) => {
    expect(payloadEvent(payload)).toBe(`id: 7-0-abcd\n${expected}`);
  });

  it("is sent as base64 if it is not UTF-8", () => {
    expect(payloadEvent(Uint8Array.of(0xff, 0x00, 0x0a))).toBe("id: 7-0-abcd\nevent: binary\ndata: /wAK\n\n");
  });

  it("has no id field if it has no id, so the client keeps its last event id", () => {
    expect(payloadEvent("x", null)).toBe("data: x\n\n");
  });

  it("parses back to the same text, with every line break as LF", async () => {
    await fc.assert(
      fc.property(fc.string({ unit: fc.constantFrom("a", "\r", "\n", ":", " ", "é", "𝄞", "\0") }), (text) => {
        const events = parsed(`${COMMENT}${payloadEvent(text)}`);
        expect(events).toEqual([{ id: "7-0-abcd", event: undefined, data: text.replace(/\r\n?/g, "\n") }]);
      }),
    );
  });

  it("parses back to the same bytes, apart from line breaks in text", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 64 }), (bytes) => {
        const [event] = parsed(payloadEvent(bytes));
        const text = Buffer.from(bytes).toString("utf8").replace(/\r\n?/g, "\n");
        const encoding = event?.event === "binary" ? "base64" : "utf8";
        const expected = encoding === "base64" ? Buffer.from(bytes) : Buffer.from(text);
        expect(Buffer.from(event?.data ?? "", encoding)).toEqual(expected);
      }),
    );
  });

  it("never merges with adjacent events", async () => {
    await fc.assert(
      fc.property(fc.array(anyText(), { maxLength: 8 }), (texts) => {
        const stream = texts.map((text, at) => payloadEvent(Buffer.from(text), `${at}`)).join("");
        expect(parsed(stream).map(({ id }) => id)).toEqual(texts.map((_text, at) => `${at}`));
      }),
    );
  });
});

describe("the broker's own events", () => {
  it("a JSON record is a single data line", () => {
    const json = JSON.stringify({ payload: "a\r\nb\u2028" });
    expect(written((writer) => writeRecordEvent(writer, "1", json))).toBe(`id: 1\ndata: ${json}\n\n`);
    expect(written((writer) => writeRecordEvent(writer, null, json))).toBe(`data: ${json}\n\n`);
  });

  it("a gap event sets the last event id to the resume position", () => {
    expect(parsed(gapEvent("3-0-abcd", "9-0-abcd", true))).toEqual([
      { id: "9-0-abcd", event: "gap", data: '{"after":"3-0-abcd","resumedAt":"9-0-abcd"}' },
    ]);
  });

  it("a gap event in a multi-topic stream has no id, because other topics' earlier messages follow", () => {
    expect(gapEvent("3-0-abcd", "9-0-abcd", false)).not.toContain("id:");
  });

  it("a deleted event names the topic, even with quotes and line breaks in the name", () => {
    const [event] = parsed(deletedEvent('a"\n\rb'));
    expect(event?.event).toBe("deleted");
    expect(JSON.parse(event?.data ?? "")).toEqual({ topic: 'a"\n\rb' });
  });

  it("a retry field, a comment and a bare id dispatch no event", () => {
    expect(parsed(`${retryField(1000)}${COMMENT}${idOnly("4-0-abcd")}`)).toEqual([]);
  });
});
