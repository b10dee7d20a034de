/** Tests how RaftCore handles proposals and other inputs, with the real engine. */
import { beforeEach, expect, test, vi } from "vitest";
import { EMPTY_CONF_STATE, EntryKind, MSG_APPEND, type PeerMessage } from "../../../../cluster/base/types.ts";
import { RaftCore } from "../../../../cluster/engine/raft-core.ts";
import { emptyLogImage, MemoryLog } from "../../../support/memory-log.ts";

const HEARTBEAT: PeerMessage = {
  ...{ kind: 8, to: "1", from: "3", term: 2, logTerm: 0, index: 0, entries: [], commit: 1 },
  ...{ snapshot: null, reject: false, rejectHint: 0, context: "" },
};
const payload = Buffer.from("abc");
const [send, onBroken, onInput] = [vi.fn(), vi.fn(), vi.fn()];

beforeEach(() => {
  vi.clearAllMocks();
});

async function loadedCore(voters: readonly string[]): Promise<RaftCore> {
  const log = new MemoryLog(emptyLogImage());
  const confState = { ...EMPTY_CONF_STATE, voters };
  const hardState = { term: 1, vote: "", commit: 1 };
  await log.open();
  await log.append({ entries: [], hardState, snapshot: { index: 1, term: 1, confState } });
  const core = new RaftCore({
    ...{
      id: "1",
      group: 0,
      log,
      transport: { send },
      random: () => 0,
      onWarning: vi.fn(),
      onBroken,
      onInput,
    },
    ...{ electionTicks: 10, heartbeatTicks: 1, inflightMessagesMax: 8 },
    ...{ messageBytesMax: 100, applyBytesMax: 100, uncommittedBytesMax: 4 },
  });
  core.load(hardState, confState, 1);
  return core;
}

test("a leader appends a proposal at once, and refuses one when too much is uncommitted", async () => {
  const core = await loadedCore(["1"]);
  core.open();
  core.campaign();
  expect([core.propose(payload), core.propose(payload)]).toEqual([true, false]);
  expect(core.ready().entries.map(({ data }) => Buffer.from(data).toString())).toEqual(["", "abc"]);
  expect(onInput).toHaveBeenCalled();
  expect(send).not.toHaveBeenCalled();
});

test("a follower forwards a proposal to its leader, and refuses it without a leader or after stop()", async () => {
  const core = await loadedCore(["1", "2", "3"]);
  core.open();
  expect(core.propose(payload)).toBe(false);
  core.receive(HEARTBEAT);
  expect(core.propose(payload)).toBe(true);
  core.stop();
  expect(core.propose(payload)).toBe(false);
  expect(send.mock.calls).toEqual([["3", { kind: "proposal", group: 0, payload }]]);
  expect(core.ready().entries).toEqual([]);
});

test("messages are ignored before open() and after stop()", async () => {
  const core = await loadedCore(["1", "2", "3"]);
  core.receive(HEARTBEAT);
  core.open();
  core.stop();
  core.receive(HEARTBEAT);
  expect(core.status()).toMatchObject({ term: 1, leaderId: "" });
});

test("an exception in the consensus engine is reported to the onBroken callback and not thrown at the caller", async () => {
  const core = await loadedCore(["1", "2", "3"]);
  core.open();
  const entries = [{ index: 1, term: 7, kind: EntryKind.Command, data: payload }];
  core.receive({ ...HEARTBEAT, kind: MSG_APPEND, index: 1, logTerm: 1, entries });
  expect(onBroken.mock.calls).toMatchObject([[{ code: "invariant" }]]);
});

test("a follower responds to a commit notice only if the notice is repeated or does not match its log", async () => {
  const core = await loadedCore(["1", "2", "3"]);
  core.open();
  const entries = [{ term: 2, index: 2, kind: EntryKind.Command, data: payload }];
  const notice = { ...HEARTBEAT, kind: 3, logTerm: 2, index: 2, commit: 2 };
  core.receive({ ...HEARTBEAT, kind: 3, logTerm: 1, index: 1, entries });
  core.receive(notice);
  core.receive(notice);
  core.receive({ ...notice, index: 3, commit: 3 });
  const accepted = { index: 2, reject: false };
  expect(core.ready()).toMatchObject({
    committed: entries,
    messages: [accepted, accepted, { index: 3, reject: true }],
  });
});

async function follower(): Promise<RaftCore> {
  const core = await loadedCore(["1", "2", "3"]);
  core.open();
  core.receive(HEARTBEAT);
  return core;
}

function ticksUntilCampaign(core: RaftCore): number {
  let ticks = 0;
  for (; core.leaderId !== ""; ticks += 1) core.tick();
  return ticks;
}

test.each([
  ["its leader hung up", "3", true, 3],
  ["its leader is silent", "3", false, 10],
  ["another follower hung up", "2", true, 10],
])(
  "when %s, a follower starts an election after the expected number of ticks",
  async (_, peer, hasHungUp, ticks) => {
    const core = await follower();
    core.reportUnreachable(peer, hasHungUp);
    expect(ticksUntilCampaign(core)).toBe(ticks);
  },
);

test("a follower starts no election while a disconnected leader's heartbeats still arrive", async () => {
  const core = await follower();
  core.reportUnreachable("3", true);
  for (let ticks = 0; ticks < 20; ticks += 1) {
    core.tick();
    expect(core.leaderId).toBe("3");
    core.receive(HEARTBEAT);
  }
  expect(ticksUntilCampaign(core)).toBe(10);
});

test("the election timeout, shortened when a leader disconnects, returns to normal under the next leader", async () => {
  const core = await follower();
  core.reportUnreachable("3", true);
  core.receive({ ...HEARTBEAT, from: "2", term: 3 });
  expect(ticksUntilCampaign(core)).toBe(10);
});

test("after the leader disconnects, a failed election is retried after the shortened election timeout", async () => {
  const core = await follower();
  core.reportUnreachable("3", true);
  for (let ticks = 0; ticks < 5; ticks += 1) core.tick();
  const preVotes = core.ready().messages.filter(({ kind, to }) => kind === 17 && to === "2");
  expect(preVotes).toHaveLength(2);
});

test("a pre-vote request advances a follower's commit index only if the follower has the matching entry", async () => {
  const entries = [2, 3].map((index) => ({ term: 2, index, kind: EntryKind.Command, data: payload }));
  const append = { ...HEARTBEAT, kind: 3, logTerm: 1, index: 1, entries };
  const [told, missed] = [await follower(), await follower()];
  told.receive({ ...append, commit: 2 });
  missed.receive(append);
  ticksUntilCampaign(told);
  const request = { ...told.ready().messages.find(({ kind }) => kind === 17)!, from: "2", to: "1" };
  missed.receive({ ...request, rejectHint: 3 });
  expect(missed.status().commit).toBe(1);
  missed.receive(request);
  expect(missed.status().commit).toBe(2);
});
