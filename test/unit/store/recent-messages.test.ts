import * as fc from "fast-check";
import { expect, it } from "vitest";
import { bodyBytes, type StoredMessage } from "../../../src/state-machine/message.ts";
import {
  MESSAGE_OVERHEAD_BYTES,
  RecentMessages,
} from "../../../src/store/messages/memory/recent-messages.ts";

const SIZES = [0, 1, 64, 500, 2_048, 2_049, 3_000];

function messageAt(position: number, payloadBytes: number): StoredMessage {
  return {
    position,
    offset: 2 ** 52 + position,
    topic: { id: position % 7, name: `t/${position % 7}` },
    timestampMs: 1_800_000_000_000 + position,
    payload: Buffer.alloc(payloadBytes, position),
    contentType: position % 2 === 0 ? "" : "text/plain",
    qos: (position % 3) as 0 | 1 | 2,
    retain: position % 5 === 0,
    expiresAtMs: position % 4 === 0 ? 0 : 1_900_000_000_000,
    properties: Buffer.alloc(position % 11 === 0 ? 12 : 0, position + 1),
    sessionNumber: 2 ** 48 + position,
    publisher: null,
  };
}

const asText = ({ payload, properties, ...rest }: StoredMessage) =>
  JSON.stringify([rest, ...[payload, properties].map((bytes) => Buffer.from(bytes).toString("base64"))]);

it("the cache of recent messages returns each one unchanged, and a returned message stays valid after eviction", async () => {
  const run = fc.record({ count: fc.integer({ min: 1, max: 1_200 }), bytes: fc.constantFrom(...SIZES) });
  await fc.assert(
    fc.property(fc.array(run, { maxLength: 12 }), fc.constantFrom(0, 50_000, 400_000), (runs, bytesMax) => {
      const recent = new RecentMessages(bytesMax, 2 ** 40);
      const [given, read]: [StoredMessage[], StoredMessage[]] = [[], []];
      for (const { count, bytes } of runs) {
        const messages = Array.from({ length: count }, (_, nth) =>
          messageAt(recent.lastPosition + 1 + nth, bytes),
        );
        recent.append(messages);
        given.push(...messages);
        read.push(...messages.map(({ position }) => recent.at(position)));
        recent.evict(recent.lastPosition);
        const kept = given.filter(({ position }) => position >= recent.firstPosition);
        expect(kept.map(({ position }) => asText(recent.peek(position)))).toEqual(kept.map(asText));
        const keptBytes = kept.reduce((sum, message) => sum + bodyBytes(message) + MESSAGE_OVERHEAD_BYTES, 0);
        expect(keptBytes).toBeLessThanOrEqual(bytesMax);
        expect(() => recent.at(recent.firstPosition - 1)).toThrow();
      }
      expect(read.map(asText)).toEqual(given.map(asText));
    }),
    { numRuns: 8, seed: 1 },
  );
});

it("a large first message does not inflate the size of a cache page", () => {
  const recent = new RecentMessages(10_000, 0);
  recent.append([messageAt(1, 2_000)]);
  expect(recent.peek(1).payload.buffer.byteLength).toBe(72 * 1024);
});

it("a small message is copied out of the buffer in which it arrived", () => {
  const recent = new RecentMessages(1_000, 0);
  const message = messageAt(1, 64);
  recent.append([message]);
  message.payload.fill(9);
  expect(recent.at(1)).toEqual(messageAt(1, 64));
});
