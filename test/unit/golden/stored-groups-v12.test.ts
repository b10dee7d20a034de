/** Tests the stored formats of shared subscriptions from cluster version 12, which every later build must read. */
import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { progress } from "../state-machine/session-script.ts";
import { readGolden } from "./read-golden.ts";

const LETTER = { position: 9, topicId: 3, topic: "t/1" };
const COMMANDS: Command[] = [
  { kind: "put-group", share: "g", filter: "t/#", workers: ["@ingest"], seek: { after: 300, messages: 7 } },
  { kind: "delete-group", group: 1 },
  {
    ...{ kind: "fill-group", group: 1, revision: 2, topics: [3, 4], after: 10, through: 400, hasGap: true },
    messages: [
      { position: 11, topicId: 3, qos: 2, isExpired: false },
      { position: 400, topicId: 4, qos: 0, isExpired: true },
    ],
  },
  { kind: "fill-group-letters", group: 1, after: 2, through: 9, letters: [LETTER] },
  { kind: "bury-group", group: 1, position: 5, letter: null },
  { kind: "steer-group", group: 1, action: "redrive", target: { ...LETTER, after: 2 } },
  progress(1, 2, { source: 1, done: [5], setAside: [{ position: 5, reason: "no" }] }),
];

const golden = readGolden("stored-groups-v12.txt");

it.each(COMMANDS)("the command $kind is read and written", (command) => {
  const bytes = golden.get(command.kind)!;
  expect(decodeEnvelope(bytes)).toEqual(envelopeOf(command));
  expect(Buffer.from(encodeEnvelope(envelopeOf(command)))).toEqual(bytes);
});

it("the state records are read", () => {
  const records = [...golden].slice(COMMANDS.length).map(([key, value]) => ({ key, value }));
  const { shares, sessions } = Machine.load(records);
  const group = shares.find("g", "t/#")!;
  expect(group).toMatchObject({ isKept: true, workers: ["a", "b"], waiting: 9, unreadable: 1 });
  expect([...group.stored.bookmarks.all()]).toEqual([{ topicId: 1, position: 1, last: 1, messages: 1 }]);
  expect(group.outcomes.suspects.heldBack()).toMatchObject([
    { position: 4, disconnects: 2 },
    { position: 5 },
  ]);
  expect([group.outcomes.dead?.counts.dead, [...group.outcomes.dead!.dying.keys()]]).toEqual([1, [3]]);
  expect(sessions.byClientId("a")).toMatchObject({
    shared: [{ position: 4 }],
    memberships: [{ isOnTrial: true }],
  });
  expect(shares.find("h", "t/#")).toMatchObject({
    ended: { reason: "removed" },
    outcomes: { dropped: { workerLeft: 12 } },
  });
});
