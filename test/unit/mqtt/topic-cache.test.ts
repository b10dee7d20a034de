/** Tests that caching decoded topic names does not change any result. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { PacketRefused } from "../../../src/protocols/mqtt/packets/refusal.ts";
import { TopicCache } from "../../../src/protocols/mqtt/packets/topic-cache.ts";

function answer(cache: TopicCache, bytes: Buffer): string | null {
  const padded = Buffer.concat([Buffer.from("<"), bytes, Buffer.from(">")]);
  try {
    return cache.read(padded, 1, 1 + bytes.length);
  } catch (error) {
    if (error instanceof PacketRefused) return error.code;
    throw error;
  }
}

it.each([
  ["praça/1", "praça/1"],
  ["", "malformed_packet"],
  ["a/#", "malformed_packet"],
  ["+", "malformed_packet"],
  ["a\0", "malformed_packet"],
  ["a\u0001", "malformed_packet"],
  ["a\u009f", "malformed_packet"],
  ["a\uffff", "malformed_packet"],
  ["$SYS/a", null],
  ["a".repeat(1_025), null],
])("the topic name %j decodes the same way with and without a cache hit", (topic, wanted) => {
  const cache = new TopicCache();
  expect([1, 2].map(() => answer(cache, Buffer.from(topic)))).toEqual([wanted, wanted]);
});

it("a cached topic name is unaffected by later changes to the source buffer", () => {
  const cache = new TopicCache();
  const chunk = Buffer.from("a/b a/b");
  expect(cache.read(chunk, 0, 3)).toBe("a/b");
  chunk.write("c", 0);
  expect(cache.read(chunk, 4, 7)).toBe("a/b");
  expect(cache.read(chunk, 0, 3)).toBe("c/b");
});

it("a filled topic name cache decodes any bytes the same way as an empty cache", async () => {
  const cache = new TopicCache();
  const bytes = fc.oneof(
    fc.uint8Array({ maxLength: 6 }),
    fc.string().map((text) => new TextEncoder().encode(text)),
  );
  await fc.assert(
    fc.property(bytes, (topic) => {
      expect(answer(cache, Buffer.from(topic))).toBe(answer(new TopicCache(), Buffer.from(topic)));
    }),
    { numRuns: 2_000 },
  );
});

it("the topic name cache never returns the previous topic for Latin-1 bytes, an empty name or a different name", () => {
  const cache = new TopicCache();
  expect(() => cache.read(Buffer.from("praça", "latin1"), 0, 5, "praça")).toThrow("not UTF-8");
  expect(() => cache.read(Buffer.alloc(0), 0, 0, "")).toThrow("without a topic name");
  expect(cache.read(Buffer.from("a/c"), 0, 3, "a/b")).toBe("a/c");
});
