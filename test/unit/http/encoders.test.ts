/** Tests how a batch of messages is encoded in each HTTP stream format, including the chunked framing and the output buffer. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { envelopeJson } from "../../../src/protocols/http/message/envelope.ts";
import { BatchBuffer, chunkOf, EMPTY_SHARED_BYTES } from "../../../src/protocols/http/stream/chunked.ts";
import { createStreamFormats } from "../../../src/protocols/http/stream/stream-formats.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { FilterSet } from "../../../src/topics/filter-set.ts";
import { anyText } from "../../support/any-text.ts";

const state = new Machine();
const { calendar } = state;
const TOPIC = { id: 1, name: 'a/"b"' };
const EVERYTHING = new FilterSet([{ filter: "#", qos: 0 }]);

function stored(
  position: number,
  payload: string | Uint8Array,
  change: Partial<StoredMessage> = {},
): StoredMessage {
  return {
    position,
    offset: position - 1,
    topic: TOPIC,
    timestampMs: 1000 + position,
    payload: Buffer.from(payload),
    contentType: "",
    qos: 1,
    retain: false,
    expiresAtMs: 0,
    properties: new Uint8Array(0),
    sessionNumber: 0,
    publisher: null,
    ...change,
  };
}

const styles = createStreamFormats({ state, eventId: (position) => `e${position}`, nowMs: () => 5_000 });
const formats = {
  raw: styles.of({ body: "raw", naming: "none", untilEnd: false }),
  records: styles.of({ body: "json", naming: "none", untilEnd: false }),
  lines: styles.of({ body: "lines", naming: "none", untilEnd: false }),
};

describe("a message's JSON envelope", () => {
  it.each([
    ["holds text as payload", stored(1, "oi"), { payload: "oi" }],
    ["holds JSON as a string", stored(1, '{"a":1}'), { payload: '{"a":1}' }],
    ["holds binary data as payloadBase64", stored(1, Uint8Array.of(255)), { payloadBase64: "/w==" }],
    ["holds an empty payload as an empty string", stored(1, ""), { payload: "" }],
    ["keeps a byte order mark", stored(1, "\ufeffx"), { payload: "\ufeffx" }],
    [
      "includes the content type",
      stored(1, "x", { contentType: 'a/b; c="d"' }),
      { payload: "x", contentType: 'a/b; c="d"' },
    ],
    [
      "includes user properties",
      stored(1, "x", { properties: Uint8Array.of(0x26, 0, 1, 97, 0, 1, 98) }),
      { payload: "x", userProperties: [["a", "b"]] },
    ],
  ])("%s", (_name, message, expected) => {
    expect(JSON.parse(envelopeJson(message, "e1", calendar))).toEqual({
      id: "e1",
      topic: 'a/"b"',
      offset: 0,
      timestamp: 1001,
      ...expected,
    });
  });

  it("preserves any text exactly, on one line", async () => {
    await fc.assert(
      fc.property(anyText(), (text) => {
        const json = envelopeJson(stored(1, text), "e1", calendar);
        expect(JSON.parse(json).payload).toBe(text);
        expect(json).not.toMatch(/[\r\n]/);
      }),
    );
  });

  it("names the topic of each message", () => {
    const topics = ["a", "b", "a"].map((name, at) => ({ id: at, name }));
    const names = topics.map(
      (topic) => JSON.parse(envelopeJson(stored(1, "x", { topic }), "e1", calendar)).topic,
    );
    expect(names).toEqual(["a", "b", "a"]);
  });
});

it("subscribers share an encoder if and only if their options match, whatever their client type", () => {
  const all = (["raw", "json"] as const).flatMap((body) =>
    (["none", "name", "topic"] as const).flatMap((naming) =>
      [false, true].flatMap((untilEnd) =>
        [false, true].map((withPublisher) => ({ body, naming, untilEnd, withPublisher })),
      ),
    ),
  );
  for (const style of all)
    for (const reader of ["standard", "eventSource", "withoutBlankLines"] as const)
      expect(styles.of({ ...style }, reader).encoder).toBe(styles.of(style).encoder);
  expect(new Set(all.map((style) => styles.of(style).encoder)).size).toBe(all.length);
});

describe("an encoded batch", () => {
  const batch = [stored(1, "one"), stored(2, "gone", { expiresAtMs: 5_000 }), stored(3, "three")];

  it("omits expired messages in the raw, JSON and NDJSON formats", () => {
    const raw = formats.raw.encoder.encode(batch, EVERYTHING);
    expect(raw.bare.toString()).toBe("id: e1\ndata: one\n\nid: e3\ndata: three\n\n");
    expect(raw.messages).toBe(2);
    const [first = "", second = ""] = [1, 3].map((at) => envelopeJson(batch[at - 1]!, `e${at}`, calendar));
    const records = formats.records.encoder.encode(batch, EVERYTHING);
    expect(records.bare.toString()).toBe(`id: e1\ndata: ${first}\n\nid: e3\ndata: ${second}\n\n`);
    const lines = formats.lines.encoder.encode(batch, EVERYTHING);
    expect(lines.bare.toString()).toBe(`${first}\n${second}\n`);
  });

  it("is framed as one HTTP chunk", () => {
    const { framed, bare } = formats.raw.encoder.encode(batch, EVERYTHING);
    expect(framed.toString()).toBe(`${bare.length.toString(16)}\r\n${bare.toString()}\r\n`);
  });

  it("without messages produces no chunk, because an empty chunk would end the response", () => {
    const gone = formats.raw.encoder.encode([stored(1, "x", { expiresAtMs: 1 })], EVERYTHING);
    expect(gone).toEqual({ ...EMPTY_SHARED_BYTES, messages: 0, end: null });
    expect(chunkOf("")).toBe(EMPTY_SHARED_BYTES);
  });

  it("is not overwritten by encoding the next batch", () => {
    const first = formats.raw.encoder.encode([stored(1, "first")], EVERYTHING);
    formats.raw.encoder.encode([stored(2, "other")], EVERYTHING);
    expect(first.bare.toString()).toContain("first");
  });

  it("of retained messages has no SSE id field", () => {
    expect(formats.raw.retained([stored(1, "one")]).bare.toString()).toBe("data: one\n\n");
    expect(formats.records.retained([stored(1, "one")]).bare.toString()).toMatch(/^data: \{"id":"e1"/);
  });
});

it("a BatchBuffer grows to hold any sequence of writes, and is reusable after a reset", async () => {
  const writer = new BatchBuffer();
  const part = fc.oneof(
    fc.string({ unit: "binary-ascii", maxLength: 100 }).map((text) => ["ascii", text] as const),
    anyText(100).map((text) => ["utf8", text] as const),
    fc.uint8Array({ maxLength: 100_000 }).map((bytes) => ["bytes", bytes] as const),
  );
  await fc.assert(
    fc.property(fc.array(part, { maxLength: 10 }), (parts) => {
      writer.reset();
      for (const [kind, value] of parts) {
        if (kind === "bytes") writer.bytes(value);
        else writer[kind](value);
      }
      const expected = Buffer.concat(
        parts.map(([, value]) => Buffer.from(value as Uint8Array | string as string)),
      );
      const written = Buffer.alloc(writer.length);
      writer.copyTo(written, 0);
      expect(written).toEqual(expected);
    }),
    { numRuns: 50 },
  );
});
