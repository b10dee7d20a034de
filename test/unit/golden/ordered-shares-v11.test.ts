/** Tests the stored formats of ordered shared subscriptions from cluster version 11, which every later build must read. */
import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { keyHashOf } from "../../../src/state-machine/shared-subscriptions/key-order.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { readGolden } from "./read-golden.ts";

const SETTINGS = { name: "ingest", order: "topic", levels: 2 } as const;

const [command, ...records] = readGolden("ordered-shares-v11.txt");

it("the command is read and written", () => {
  const envelope = envelopeOf({ kind: "set-share", ...SETTINGS });
  expect(decodeEnvelope(command![1])).toEqual(envelope);
  expect(Buffer.from(encodeEnvelope(envelope))).toEqual(command![1]);
});

it("a shared subscription's counts of dropped messages are read", () => {
  // The record has the counts 1 to 4 after its fields, and then an empty history.
  const counted = Buffer.from("0b06696e67657374012300020102030400000000", "hex");
  const state = Machine.load(
    records.map(([key, value]) => ({ key, value: key === "g/00000001" ? counted : value })),
  );
  const dropped = { backlogFull: 1, noWorker: 2, workerLeft: 3, undeliverable: 4, skipped: 0 };
  expect([...state.shares.byNumber.values()][0]?.outcomes.dropped).toEqual(dropped);
});

it("the state records are read, and a key still has the hash that they store", () => {
  const state = Machine.load(records.map(([key, value]) => ({ key, value })));
  expect([...state.shares.settings.byName.values()]).toEqual([SETTINGS]);
  expect(state.sessions.byClientId("c")?.shared).toMatchObject([
    { position: 1, keyHash: keyHashOf("devices/1/x", 2) },
  ]);
  expect([...state.shares.byNumber.values()][0]?.queue.backlog.has(2)).toBe(true);
});
