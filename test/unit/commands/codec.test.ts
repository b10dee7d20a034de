/** Tests that command envelopes round-trip, and that invalid bytes give one clear error. golden-envelopes.test.ts checks exact bytes. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { ANONYMOUS_IDENTITY, OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { EnvelopeEncoder } from "../../../src/commands/encode.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command, SessionProgress } from "../../../src/state-machine/command.ts";
import { anyEnvelope, codeOf, encodeEnvelope, envelopeOf, publishOf } from "./arbitrary-command.ts";

const PROGRESS: SessionProgress = {
  session: 1,
  epoch: 1,
  source: 0,
  through: 0,
  sentThrough: 0,
  received: [],
  done: [],
};

describe("encoding and decoding", () => {
  it("round-trips any envelope", async () => {
    const encoder = new EnvelopeEncoder(0);
    await fc.assert(
      fc.property(anyEnvelope, (envelope) => {
        const bytes = encodeEnvelope(envelope, encoder);
        expect(decodeEnvelope(bytes)).toEqual(envelope);
        expect(decodeEnvelope(new Uint8Array(bytes))).toEqual(envelope);
      }),
    );
  });

  it("round-trips a large envelope that makes the buffer grow", () => {
    const commands = Array.from({ length: 300 }, (_, i) => publishOf(`t/${i % 7}`, "x".repeat(3 * i)));
    const envelope = envelopeOf(...commands);
    expect(decodeEnvelope(encodeEnvelope(envelope))).toEqual(envelope);
  });

  it("returns payloads as views of the input bytes", () => {
    const bytes = encodeEnvelope(envelopeOf(publishOf("a", "payload")));
    const [command] = decodeEnvelope(bytes).commands;
    const payload = command?.kind === "publish" ? command.messages[0]?.payload : undefined;
    expect(payload).toBeInstanceOf(Buffer);
    expect(payload?.buffer).toBe(bytes.buffer);
  });

  it("never confuses similar topic names", () => {
    // "Ã©" is the UTF-8 encoding of "é" misread as Latin-1, so a careless cache could confuse the two.
    const alike = (i: number): string[] => [`a/${i + 1e5}`, `b/${i + 1e5}`, `${i}/Ã©`, `${i}/é`];
    const topics = Array.from({ length: 20_000 }, (_, i) => alike(i)).flat();
    const commands = topics.map((topic): Command => ({ kind: "delete-topic", topic }));
    const decoded = decodeEnvelope(encodeEnvelope(envelopeOf(...commands))).commands;
    expect(decoded.map((command) => (command.kind === "delete-topic" ? command.topic : null))).toEqual(
      topics,
    );
  });

  it("never confuses an anonymous sender with that of an earlier envelope", async () => {
    const encoder = new EnvelopeEncoder(0);
    const identity = fc.constantFrom(
      OPEN_IDENTITY,
      ANONYMOUS_IDENTITY,
      { ...OPEN_IDENTITY, groups: ["a"] },
      null,
    );
    const actor = fc.record({ revision: fc.constantFrom(0, 1, 128), identity }, { noNullPrototype: true });
    await fc.assert(
      fc.property(fc.array(fc.array(actor, { maxLength: 3 })), (batches) => {
        for (const actors of batches) {
          const envelope = envelopeOf(...actors.map((actor): Command => ({ kind: "tick", actor })));
          const bytes = encodeEnvelope(envelope, encoder);
          expect(bytes).toEqual(encodeEnvelope(envelope, new EnvelopeEncoder(0)));
          expect(decodeEnvelope(bytes)).toEqual(envelope);
        }
      }),
    );
  });

  it("rejects an envelope that ends within a known anonymous sender", () => {
    const bytes = encodeEnvelope(
      envelopeOf({ kind: "tick", actor: { revision: 1, identity: OPEN_IDENTITY } }),
    );
    decodeEnvelope(bytes);
    for (let length = 0; length < bytes.length; length += 1)
      expect(() => decodeEnvelope(bytes.subarray(0, length))).toThrow(/malformed bytes/);
  });

  it("adds two bytes to a publish that names its publisher", () => {
    const bytesOf = (sessionNumber: number): number =>
      encodeEnvelope(envelopeOf(publishOf("a", "1", { sessionNumber }))).length;
    expect(bytesOf(8000) - bytesOf(0)).toBe(2);
  });

  it("omits a topic that repeats that of the previous publish", () => {
    const topic = "a/rather/long/topic/name";
    const once = encodeEnvelope(envelopeOf(publishOf(topic, "1"))).length;
    const twice = encodeEnvelope(envelopeOf(publishOf(topic, "1"), publishOf(topic, "2"))).length;
    expect(twice - once).toBeLessThan(topic.length);
  });
});

describe("EnvelopeEncoder", () => {
  it("copies payloads when they are added", () => {
    const encoder = new EnvelopeEncoder();
    const payload = Buffer.from("before");
    encoder.begin("1", 1);
    encoder.add(publishOf("a", "", {}, { payload }));
    payload.fill("x");
    const [command] = decodeEnvelope(encoder.finish(1, 1)).commands;
    expect(command).toEqual(publishOf("a", "before"));
  });

  it("returns an exactly sized buffer, and does not modify it later", () => {
    const encoder = new EnvelopeEncoder();
    const first = encodeEnvelope(envelopeOf(publishOf("a", "one"), publishOf("a", "two")), encoder);
    const copy = Buffer.from(first);
    encodeEnvelope(envelopeOf(publishOf("another", "x".repeat(500))), encoder);
    expect(copy.equals(first)).toBe(true);
    expect(first.buffer.byteLength).toBe(first.byteLength);
  });

  it("counts commands and bytes", () => {
    const encoder = new EnvelopeEncoder();
    encoder.begin("1", 1);
    expect(encoder.count).toBe(0);
    const bytes = encoder.add(publishOf("a", "1"));
    expect(encoder.add(publishOf("a", "2"))).toBeGreaterThan(bytes);
    expect(encoder.count).toBe(2);
    const { bytes: all } = encoder;
    expect(encoder.finish(1, 1).length).toBe(all);
  });

  it("is unchanged after a command fails to encode", () => {
    const encoder = new EnvelopeEncoder();
    encoder.begin("1", 2);
    encoder.add(publishOf("a", "1"));
    const { bytes } = encoder;
    for (const bad of [
      { ...publishOf("b", "1"), messages: [] },
      publishOf("b", "1", {}, { expiresAtMs: 0.5 }),
      publishOf("b", "1", {}, { expiresAtMs: -1 }),
      publishOf("b", "1", {}, { expiresAtMs: 2 ** 53 }),
      publishOf("b", "1", {}, { expiresAtMs: Number.NaN }),
      publishOf("b", "1", { sessionNumber: 0.5 }),
      publishOf("b", "1", { sessionNumber: 2 ** 52 }),
      publishOf("b", "1", { receipt: { epoch: 1, packetId: 0 } }),
      publishOf("b", "1", { receipt: { epoch: 1, packetId: 65_536 } }),
      { kind: "release", session: 1, epoch: 1, packetId: 0 },
      { kind: "progress", entries: [{ ...PROGRESS, done: [1, -1] }] },
    ] satisfies Command[]) {
      expect(() => encoder.add(bad)).toThrow(expect.objectContaining({ code: "invalid_command" }));
    }
    expect(encoder.bytes).toBe(bytes);
    encoder.add(publishOf("a", "2"));
    const envelope = decodeEnvelope(encoder.finish(3, 1_790_000_000_000));
    expect(envelope).toEqual(envelopeOf(publishOf("a", "1"), publishOf("a", "2")));
  });

  it("does not carry the last topic into the next envelope", () => {
    const encoder = new EnvelopeEncoder();
    encodeEnvelope(envelopeOf(publishOf("a", "1")), encoder);
    const next = envelopeOf(publishOf("a", "2"));
    expect(decodeEnvelope(encodeEnvelope(next, encoder))).toEqual(next);
  });

  it("requires begin() first, an origin of at most 128 characters, and non-negative integers", () => {
    const refused = expect.objectContaining({ code: "invalid_command" });
    const encoder = new EnvelopeEncoder();
    expect(() => encoder.add(publishOf("a", "1"))).toThrow(refused);
    expect(() => encoder.finish(1, 1)).toThrow(refused);
    expect(() => encoder.begin("x".repeat(129), 1)).toThrow(refused);
    expect(() => encoder.begin("1", 1.5)).toThrow(refused);
    encoder.begin("1", 1);
    expect(() => encoder.finish(-1, 1)).toThrow(refused);
  });
});

describe("decoding unusual bytes", () => {
  /** Returns the first byte of an encoded session command. */
  const session = (which: number): number => 6 | (which << 3);
  const header = encodeEnvelope({ ...envelopeOf(), origin: "" });
  /** An envelope of `count` commands whose command bytes are the given ones. */
  const withBytes = (count: number, ...bytes: number[]): Buffer => {
    const envelope = Buffer.concat([header, Buffer.from(bytes)]);
    envelope.writeUInt32LE(count, 2);
    return envelope;
  };

  it.each([
    ["empty input", Buffer.alloc(0)],
    ["version 0", Buffer.alloc(64)],
    ["unknown header flags", Buffer.concat([Buffer.of(1, 1), header.subarray(2)])],
    ["more commands than bytes", withBytes(0xffff_ffff, 4, 1, 97)],
    ["a command of kind 0", withBytes(1, 0, 0)],
    ["a command of kind 7", withBytes(1, 7, 0)],
    ["an explicit publisher of 0", withBytes(1, 0x81, 1, 97, 0, 0, 0)],
    ["a receipt without a packet identifier", withBytes(1, 0x81, 1, 97, 1, 1, 0, 0, 0)],
    ["a receipt with too large a packet identifier", withBytes(1, 0x81, 1, 97, 1, 1, 0x80, 0x80, 4, 0, 0)],
    ["an unknown flag on create", withBytes(1, 0x42, 1, 97)],
    ["an unknown flag on update", withBytes(1, 0x83, 1, 97)],
    ["an unknown flag on delete", withBytes(1, 0x0c, 1, 97)],
    ["an unknown flag on genesis", withBytes(1, 0x15, 1, 97)],
    ["a field that is both set and cleared", withBytes(1, 0x1b, 1, 97, 1)],
    ["a repeated topic without a previous one", withBytes(1, 0x09, 0, 0)],
    ["QoS 3", withBytes(1, 0x01, 1, 97, 3, 0)],
    ["an unknown message flag", withBytes(1, 0x01, 1, 97, 0x40, 0)],
    ["a multi-message publish with a count of 1", withBytes(1, 0x41, 1, 97, 1, 0, 0)],
    ["a payload past the end", withBytes(1, 0x01, 1, 97, 0, 5, 1, 2)],
    ["a topic that is not UTF-8", withBytes(1, 0x04, 1, 0xff)],
    ["a topic cut within a character", withBytes(1, 0x04, 2, 0xe2, 0x82)],
    ["a length beyond 2^53", withBytes(1, 0x04, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f)],
    [
      "an expiry beyond 2^53",
      withBytes(1, 1, 1, 97, 0x10, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 0),
    ],
    ["properties past the end", withBytes(1, 0x01, 1, 97, 0x20, 3, 1)],
    ["session command 0", withBytes(1, session(0))],
    ["session command 11", withBytes(1, session(11), 0, 0)],
    ["an unknown flag on open", withBytes(1, session(1), 4, 1, 97, 0)],
    ["a will of QoS 3", withBytes(1, session(1), 2, 1, 97, 0, 3, 1, 97, 0)],
    ["an unknown flag on a will", withBytes(1, session(1), 2, 1, 97, 0, 0x80, 1, 97, 0)],
    ["a client id that is not UTF-8", withBytes(1, session(1), 0, 1, 0xff, 0)],
    ["an unknown flag on close", withBytes(1, session(2), 4, 1, 1, 0)],
    ["an unknown flag on displace", withBytes(1, session(3), 2, 1, 97)],
    ["a subscription of QoS 3", withBytes(1, session(4), 1, 1, 1, 3, 1, 97)],
    ["a subscription of retain handling 3", withBytes(1, session(4), 1, 1, 1, 0x30, 1, 97)],
    ["more subscriptions than bytes", withBytes(1, session(4), 1, 1, 2, 0, 1, 97)],
    ["more filters than bytes", withBytes(1, session(5), 1, 1, 0xff, 0xff, 0xff, 0x7f, 1, 97, 0)],
    ["a release of packet identifier 0", withBytes(1, session(6), 1, 1, 0)],
    ["more progress entries than bytes", withBytes(1, session(7), 2, 0, 1, 1)],
    ["an unknown flag on progress", withBytes(1, session(7), 1, 0x20, 1, 1)],
    ["more positions than bytes", withBytes(1, session(7), 1, 0x10, 1, 1, 0xff, 0xff, 0xff, 0x7f, 1)],
    ["an unterminated length", withBytes(1, 0x04, ...new Array<number>(20).fill(0xff))],
  ])("fails with invalid_command for %s", (_, bytes) => {
    expect(codeOf(bytes)).toBe("invalid_command");
  });

  it("fails with invalid_command for a sequence, time or incarnation beyond 2^53", () => {
    for (const at of [6, 14, 22]) {
      const bytes = Buffer.from(header);
      bytes.fill(0xff, at, at + 8);
      expect(codeOf(bytes)).toBe("invalid_command");
    }
  });

  it("accepts a topic that really contains U+FFFD", () => {
    const envelope = envelopeOf({ kind: "delete-topic", topic: "a\ufffdb" });
    expect(decodeEnvelope(encodeEnvelope(envelope))).toEqual(envelope);
  });

  it("fails with command_version for a newer version, and names a newer release as the remedy", () => {
    const bytes = Buffer.from(header);
    bytes[0] = NEWEST_CLUSTER_VERSION + 1;
    expect(codeOf(bytes)).toBe("command_version");
    expect(() => decodeEnvelope(bytes)).toThrow(/newer release/);
  });

  it("returns an envelope or fails with invalid_command or command_version, for any input", async () => {
    const allowed = ["none", "invalid_command", "command_version"];
    const mutation = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 4 });
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
        bytes[0] = NEWEST_CLUSTER_VERSION;
        expect(allowed).toContain(codeOf(bytes));
      }),
      { numRuns: 500 },
    );
    await fc.assert(
      fc.property(anyEnvelope, mutation, (envelope, changes) => {
        const bytes = encodeEnvelope(envelope);
        for (const [at, value] of changes) bytes[at % bytes.length] = value;
        expect(allowed).toContain(codeOf(bytes));
      }),
      { numRuns: 2000 },
    );
  });

  it("either rejects corrupted bytes or returns an envelope that round-trips", async () => {
    const mutation = fc.tuple(fc.nat(), fc.nat(255));
    await fc.assert(
      fc.property(anyEnvelope, mutation, (envelope, [at, value]) => {
        const bytes = encodeEnvelope(envelope);
        bytes[at % bytes.length] = value;
        fc.pre(codeOf(bytes) === "none");
        const decoded = decodeEnvelope(bytes);
        expect(decodeEnvelope(encodeEnvelope(decoded))).toEqual(decoded);
      }),
    );
  });
});
