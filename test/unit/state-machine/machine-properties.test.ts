/**
 * Tests the state machine with random command sequences. Its results must match those of a naive model and of another
 * node, even if it is restarted at any point. A duplicate or out-of-order proposal must change nothing.
 */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command, Envelope } from "../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import { Machine, type StateRecord } from "../../../src/state-machine/machine.ts";
import type { OutgoingMessage, StoredMessage } from "../../../src/state-machine/message.ts";
import { keepChanges, recordsOf } from "../../support/kept-records.ts";
import { encodeEnvelope } from "../commands/arbitrary-command.ts";
import { appended } from "./driver.ts";
import { CEILINGS, NaiveMachine, textOf } from "./naive-machine.ts";

const topic = fc.constantFrom("a", "b", "c/d", "e");
const message: fc.Arbitrary<OutgoingMessage> = fc.record({
  payload: fc.constantFrom("", "1", "22", "333").map((text) => Buffer.from(text)),
  contentType: fc.constantFrom("", "text/plain"),
  qos: fc.constantFrom(0, 1, 2),
  retain: fc.boolean(),
  expiresAtMs: fc.constantFrom(0, 0, 50, 100),
  properties: fc.constant(new Uint8Array(0)),
});
const command: fc.Arbitrary<Command> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      kind: fc.constant("publish"),
      topic,
      messages: fc.array(message, { minLength: 1, maxLength: 3 }),
      autoCreate: fc.boolean(),
      idempotency: fc.option(
        fc.record({ key: fc.constantFrom("k", "l", "m"), digest: fc.constantFrom("d", "e") }),
      ),
      sessionNumber: fc.constant(0),
      receipt: fc.constant(null),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      kind: fc.constant("create-topic"),
      topic,
      retention: fc.record({ ageMs: fc.integer({ min: 1, max: 9 }) }, { requiredKeys: [] }),
      ifMissing: fc.boolean(),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      kind: fc.constant("update-topic"),
      topic,
      retention: fc.record({ bytes: fc.option(fc.integer({ min: 1, max: 9 })) }, { requiredKeys: [] }),
    }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("delete-topic"), topic }) },
  {
    weight: 1,
    arbitrary: fc.record(
      {
        kind: fc.constant("genesis"),
        streamTag: fc.constantFrom("aaaa", "bbbb"),
        renews: fc.constantFrom("aaaa", "bbbb"),
      },
      { requiredKeys: ["kind", "streamTag"] },
    ),
  },
);
const step = fc.record({ timeMs: fc.nat(200), commands: fc.array(command, { maxLength: 4 }) });

/** Proposals of one origin, in order, as the log gives them to the machine. */
const history: fc.Arbitrary<Envelope[]> = fc
  .array(step, { maxLength: 25 })
  .map((steps) => steps.map((it, at) => ({ origin: "1", incarnation: 1, sequence: at + 1, ...it })));

function summary(result: CommandResult): string {
  if (result.kind === "failed") return result.code;
  if (result.kind !== "published") return result.kind;
  const { firstPosition, count, firstOffset, replayed } = result;
  return `${firstPosition}+${count}@${firstOffset}${replayed ? " replayed" : ""}`;
}

const plain = ({ topic, timestampMs, payload, ...it }: StoredMessage): object => ({
  topicId: topic.id,
  position: it.position,
  offset: it.offset,
  qos: it.qos,
  sessionNumber: it.sessionNumber,
  expiresAtMs: it.expiresAtMs,
  timeMs: timestampMs,
  body: textOf(payload),
});

/** Returns the records in reverse order, because a store does not keep the insertion order. */
function stored(records: Map<string, Uint8Array>): StateRecord[] {
  return recordsOf(records).reverse();
}

describe("any history of topic commands", () => {
  it("gives the same results and state as the naive model", async () => {
    await fc.assert(
      fc.property(history, (envelopes) => {
        const machine = new Machine(CEILINGS);
        const naive = new NaiveMachine();
        const messages: StoredMessage[] = [];
        envelopes.forEach((envelope, at) => {
          const applied = machine.apply(envelope, at + 1);
          expect(applied.results.map(summary)).toEqual(naive.apply(envelope.timeMs, envelope.commands));
          messages.push(...appended(applied));
          expect(machine.timeMs).toBe(naive.timeMs);
        });
        expect(messages.map(plain)).toEqual(naive.messages);
        expect(machine.retained.matching(["#"], 0).map(plain)).toEqual(naive.retained);
        const topics = machine.topics
          .page("", null, 100)
          .map(({ id, name, nextOffset }) => ({ id, name, nextOffset }));
        expect(topics).toEqual(naive.topics.sort((a, b) => (a.name < b.name ? -1 : 1)));
      }),
      { numRuns: 300 },
    );
  });

  it("gives the same results and state after a round trip through the codec", async () => {
    await fc.assert(
      fc.property(history, (envelopes) => {
        const one = new Machine(CEILINGS);
        const other = new Machine(CEILINGS);
        envelopes.forEach((envelope, at) => {
          const sent = decodeEnvelope(encodeEnvelope(envelope));
          expect(other.apply(sent, at + 1)).toEqual(one.apply(envelope, at + 1));
          expect(other.stateHash()).toBe(one.stateHash());
        });
      }),
    );
  });

  it("gives the same results and state with restarts at any point", async () => {
    await fc.assert(
      fc.property(
        history,
        fc.array(fc.constantFrom("go on", "checkpoint", "restart")),
        (envelopes, fates) => {
          const steady = new Machine(CEILINGS);
          const records = new Map<string, Uint8Array>();
          let moved = new Machine(CEILINGS);
          envelopes.forEach((envelope, at) => {
            expect(moved.apply(envelope, at + 1)).toEqual(steady.apply(envelope, at + 1));
            const fate = fates[at];
            if (fate === "checkpoint" || fate === "restart") keepChanges(moved, records);
            if (fate === "restart") moved = Machine.load(stored(records), CEILINGS);
            expect(moved.stateHash()).toBe(steady.stateHash());
            expect(moved.retained.matching(["#"], 0)).toEqual(steady.retained.matching(["#"], 0));
            expect(moved.appliedIndex).toBe(at + 1);
          });
          keepChanges(moved, records);
          const replica = new Map<string, Uint8Array>();
          keepChanges(steady, replica);
          expect(new Map([...records].sort())).toEqual(new Map([...replica].sort()));
        },
      ),
      { numRuns: 200 },
    );
  });

  it("is unaffected by duplicate or out-of-order proposals", async () => {
    await fc.assert(
      fc.property(history, fc.array(fc.integer({ min: -30, max: 30 })), (envelopes, detours) => {
        const straight = new Machine(CEILINGS);
        const disturbed = new Machine(CEILINGS);
        let index = 0;
        envelopes.forEach((envelope, at) => {
          const detour = detours[at] ?? 0;
          if (detour > 0 || (detour < 0 && at > 0)) {
            const sequence = Math.max(1, at + 1 + detour);
            const before = disturbed.stateHash();
            const applied = disturbed.apply({ ...envelope, timeMs: 10_000, sequence }, ++index);
            expect(applied.outcome).toBe(detour > 0 ? "out-of-order" : "duplicate");
            expect([applied.results, applied.effects]).toEqual([[], []]);
            expect(disturbed.stateHash()).toBe(before);
          }
          const expected = straight.apply(envelope, at + 1);
          expect(disturbed.apply(envelope, ++index)).toEqual(expected);
        });
        expect(disturbed.stateHash()).toBe(straight.stateHash());
      }),
    );
  });
});
