/** Tests the stored formats that cluster version 11 added for traces, which every later build must read. */
import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { dropAt } from "../../../src/state-machine/drops.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { answer } from "../consumers/script.ts";
import { readGolden } from "./read-golden.ts";

const START_MS = 1_790_000_000_000;

const load = () =>
  Machine.load([...readGolden("traces-state-v11.txt")].map(([key, value]) => ({ key, value })));

it.each(["unconfirmed", "unsent"] as const)("the outcome %s is read, and written in format 11", (outcome) => {
  const bytes = readGolden("traces-v11.txt").get(outcome)!;
  const envelope = envelopeOf({ kind: "ack", consumer: 2, acks: [answer({ number: 3, lease: 4 }, outcome)] });
  expect(bytes[0]).toBe(11);
  expect(decodeEnvelope(bytes)).toEqual(envelope);
  expect(Buffer.from(encodeEnvelope(envelope))).toEqual(bytes);
});

it("the start of recording is read with its ended shared subscriptions", () => {
  const { recordingStart } = load();
  expect(recordingStart).toMatchObject({ drops: 1, clientEvents: 2, unconfirmed: 3 });
  expect(recordingStart.endedSharesOf("old/1")).toBe(9);
  // A filter that was too long to remember is stored as an empty one, which stands for every topic.
  expect(recordingStart.endedSharesOf("other")).toBe(8);
});

it("a consumer's unconfirmed deliveries are read", () => {
  // The four jobs had the outcomes "unconfirmed", "unconfirmed", "unsent" and "skip".
  expect(load().consumers.byName("bridge")?.history.drops).toEqual([
    { ...dropAt(5, "unconfirmed", false, START_MS), after: 3, messages: 2 },
    dropAt(6, "skipped", true, START_MS),
    dropAt(7, "skipped", false, START_MS),
  ]);
});

it("a shared subscription's counts of dropped messages are read, and so is the history after them", () => {
  const [share] = load().shares.byNumber.values();
  expect(share?.outcomes.dropped).toEqual({
    backlogFull: 1,
    noWorker: 2,
    workerLeft: 3,
    undeliverable: 4,
    skipped: 0,
  });
  expect(share?.outcomes.history.since).toBe(9);
  expect(share?.outcomes.history.drops).toEqual([
    { ...dropAt(13, "rejected", true, START_MS), after: 9, messages: 4 },
    ...[14, 15, 16].map((position) => dropAt(position, "session_ended", false, START_MS)),
    dropAt(19, "backlog_full", true, START_MS),
  ]);
});
