/** Tests which heartbeats are sent and which are skipped. */
import { expect, test } from "vitest";
import { EntryKind, type PeerMessage } from "../../../cluster/base/types.ts";
import { Heartbeats } from "../../../cluster/heartbeats.ts";

const HEARTBEAT: PeerMessage = {
  ...{ kind: 8, to: "2", from: "1", term: 2, logTerm: 0, index: 0, entries: [], commit: 5 },
  ...{ snapshot: null, reject: false, rejectHint: 0, context: "" },
};
const APPEND = {
  ...HEARTBEAT,
  kind: 3,
  entries: [{ term: 2, index: 6, kind: EntryKind.Command, data: Buffer.from("a") }],
};
const ANSWER = { ...HEARTBEAT, kind: 4, to: "1", from: "2" };

function ticks(count: number, between: PeerMessage[], heartbeat = HEARTBEAT): boolean[] {
  const heartbeats = new Heartbeats();
  return Array.from({ length: count }, () => {
    for (const message of between) {
      if (message.from === "1") expect(heartbeats.isNeeded(message)).toBe(true);
      else heartbeats.received(message);
    }
    return heartbeats.isNeeded(heartbeat);
  });
}

test("a member that acknowledges appends gets only every fourth heartbeat", () => {
  expect(ticks(8, [APPEND, ANSWER])).toEqual([false, false, false, true, false, false, false, true]);
});

test.each([
  ["does not respond", [APPEND]],
  ["rejects the appends", [APPEND, { ...ANSWER, reject: true }]],
  ["only acknowledges old appends", [ANSWER]],
  ["gets only notices of commits", [{ ...APPEND, entries: [] }, ANSWER]],
  ["is silent while another member responds", [APPEND, { ...ANSWER, from: "3" }]],
])("a member that %s gets every heartbeat", (_, between) => {
  expect(ticks(3, between)).toEqual([true, true, true]);
});

test("a heartbeat that confirms a read is always sent", () => {
  expect(ticks(2, [APPEND, ANSWER], { ...HEARTBEAT, context: "7" })).toEqual([true, true]);
});
