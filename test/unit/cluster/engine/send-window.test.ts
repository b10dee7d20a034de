/** Tests the send window, which limits the data that a follower has not acknowledged, and recovery from lost messages. */
import { expect, test } from "vitest";
import { EMPTY_CONF_STATE, MSG_APPEND_RESPONSE, type PeerMessage } from "../../../../cluster/base/types.ts";
import { pb } from "../../../../cluster/engine/patches/engine.ts";

import { entriesOf, Member } from "./member.ts";

const KIB = 1024;

/** Returns a leader whose window of 16 KiB is full. Its follower has acknowledged only entry 2. */
async function withFullWindow(entryKib: number) {
  const entries = entriesOf(2, 100, new Uint8Array(entryKib * KIB));
  const leader = await Member.start(entries, { messageBytesMax: KIB });
  const inFlight = (await leader.lead()).length - 1;
  return { leader, entries, inFlight };
}

async function afterHeartbeats(leader: Member, count: number): Promise<readonly PeerMessage[]> {
  for (let nth = 0; nth < count; nth += 1) leader.hear({ kind: pb.MessageType.MsgHeartbeatResp, term: 2 });
  return (await leader.round()).messages;
}

/** Delivers all messages in both directions, with a heartbeat in each round. */
async function connect(leader: Member, follower: Member): Promise<void> {
  for (let round = 0; round < 40; round += 1) {
    leader.core.tick();
    for (const message of (await leader.round()).messages) follower.core.receive(message);
    for (const message of (await follower.round()).messages) leader.core.receive(message);
  }
}

test.each([1, 4])(
  "with the send window full of %i KiB entries, 50 heartbeat responses make the leader send no more entries",
  async (kib) => {
    const { leader, inFlight } = await withFullWindow(kib);
    const more = (await afterHeartbeats(leader, 50)).flatMap(({ entries }) => entries);
    expect((inFlight + more.length) * kib).toBe(16);
    leader.hear({ kind: MSG_APPEND_RESPONSE, term: 2, index: 4 });
    expect(await leader.appends()).toEqual([1, 1]);
  },
);

test.each([
  ["appends", 1],
  ["appends", 4],
  ["acknowledgements", 1],
  ["acknowledgements", 4],
])(
  "a follower catches up after all %s are lost for a full send window of %i KiB entries",
  async (lost, kib) => {
    const { leader, entries, inFlight } = await withFullWindow(kib);
    const follower = await Member.start(entries.slice(0, lost === "appends" ? 1 : 1 + inFlight), { id: "2" });
    await connect(leader, follower);
    expect(follower.core.applied).toBe(102);
  },
);

test("the leader's unanswered probes of a follower's log never exceed the send window", async () => {
  const { leader, entries } = await withFullWindow(1);
  leader.core.reportUnreachable("2");
  expect((await afterHeartbeats(leader, 50)).flatMap(({ entries }) => entries).length).toBe(16);
  const follower = await Member.start(entries.slice(0, 1), { id: "2" });
  await connect(leader, follower);
  expect(follower.core.applied).toBe(102);
});

test.each([1, 4])(
  "the leader offers a snapshot when a full send window of unacknowledged %i KiB entries is compacted away",
  async (kib) => {
    const { leader } = await withFullWindow(kib);
    const snapshot = { index: 50, term: 1, confState: { ...EMPTY_CONF_STATE, voters: ["1", "2"] } };
    await leader.log.compact(snapshot);
    leader.core.offerSnapshot(snapshot);
    expect(await afterHeartbeats(leader, 2)).toMatchObject([{ snapshot }]);
  },
);

test("a large probe is sent only once, although the send window has space for many", async () => {
  const entries = entriesOf(2, 100, new Uint8Array(64 * KIB));
  const leader = await Member.start(entries, { messageBytesMax: 64 * KIB });
  await leader.lead();
  leader.core.reportUnreachable("2");
  expect((await afterHeartbeats(leader, 50)).flatMap(({ entries }) => entries).length).toBe(1);
  const follower = await Member.start(entries.slice(0, 1), { id: "2" });
  await connect(leader, follower);
  expect(follower.core.applied).toBe(102);
});
