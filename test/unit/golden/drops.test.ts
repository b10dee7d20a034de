/** Tests the stored formats with which cluster version 10 records drops, which every later build must read. */

import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { dropAt, gapBetween } from "../../../src/state-machine/drops.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { progress } from "../state-machine/session-script.ts";
import { inCurrentFormat } from "./compare.ts";
import { readGolden } from "./read-golden.ts";

const START_MS = 1_790_000_000_000;
const DROPS = [
  { ...dropAt(4, "expired", true, START_MS), after: 2, messages: 2 },
  gapBetween(4, 5, START_MS),
];

it("a progress command with drops is read and written", () => {
  const bytes = readGolden("drops-v10.txt").get("progress")!;
  const envelope = envelopeOf(progress(1, 1, { through: 5, drops: DROPS }));
  expect(decodeEnvelope(bytes)).toEqual(envelope);
  expect(Buffer.from(encodeEnvelope(envelope))).toEqual(inCurrentFormat(bytes));
});

it("the state records with drops are read", () => {
  const state = Machine.load([...readGolden("drops-state-v10.txt")].map(([key, value]) => ({ key, value })));
  const history = { startedAt: 1, changedThrough: 5, retainedThrough: 2, replayedThrough: 0, drops: DROPS };
  expect(state.recordingStart).toMatchObject({ drops: 1, clientEvents: 1 });
  expect(state.sessions.byClientId("device")).toMatchObject({ lacksExpiry: true });
  expect(state.discardedSessions.of("device")).toMatchObject([
    { reason: "session_expired", endedAt: 5, endedAtMs: START_MS, succeededAt: 5, session: history },
  ]);
  expect(state.sessions.byClientId("worker")).toMatchObject({ startedAt: 1, drops: [] });
  expect([...state.shares.byNumber.values()]).toMatchObject([
    { outcomes: { history: { since: 1, drops: [dropAt(2, "rejected", true, START_MS)] } } },
  ]);
  expect(state.consumers.byName("jobs")?.history).toMatchObject({
    since: 1,
    drops: [dropAt(2, "discarded", true, START_MS)],
  });
});
