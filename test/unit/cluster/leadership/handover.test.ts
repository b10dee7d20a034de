/** Tests when a leader with a fault transfers leadership, and to which member. */
import { expect, it, test, vi } from "vitest";
import { chooseHandover, type Fitness } from "../../../../cluster/leader-policy.ts";
import type { VoterFitnessOptions } from "../../../../src/services/voter-fitness.ts";
import { disk, type Faults, idsOf, viewsOf } from "../../overview/member-views.ts";
import { type Faults as MemberFaults, ModelCluster } from "./model.ts";
import { leadershipOf, policyOfThisBuild } from "./this-build.ts";

const clusterOf = (faults: MemberFaults[], overrides: Partial<VoterFitnessOptions> = {}): ModelCluster =>
  new ModelCluster(faults, (id, cluster) => policyOfThisBuild(id, cluster, id === "1" ? overrides : {}));

async function successorIn(cluster: ModelCluster): Promise<string | undefined> {
  await cluster.run(15);
  return cluster.moves[0]?.to;
}

const writing = (typicalMs: number | null) => disk({ typicalMs });
const SLOW = writing(600);

test.each<[string, number, Faults, string | undefined]>([
  ["the fastest voter takes over", 3, { views: { 2: writing(9), 3: writing(3) } }, "3"],
  ["nothing moves when all disks are slow", 3, { views: { 2: writing(120), 3: writing(120) } }, undefined],
  ["nothing moves when the quorum needs a slow disk anyway", 3, { views: { 2: SLOW } }, undefined],
  ["nothing moves while a follower of three is down", 3, { down: ["2"] }, undefined],
  ["nothing moves between two members", 2, {}, undefined],
  ["five members move despite one slow follower", 5, { views: { 2: SLOW } }, "3"],
  ["a disk without enough writes does not count", 3, { views: { 2: writing(null) } }, undefined],
  ["a hung disk does not count, however fast it was", 3, { views: { 2: disk({ hungMs: 1e4 }) } }, undefined],
  ["a member without a readable view does not count", 3, { views: { 2: null } }, undefined],
  ["a member that handed over within the hour is skipped", 3, { views: { 2: { handedOverMs: 3e6 } } }, "3"],
  ["a member that handed over long ago may lead again", 3, { views: { 2: { handedOverMs: 4e6 } } }, "2"],
  ["a member that is starting is skipped", 3, { views: { 2: { runningMs: 1, starting: "waiting" } } }, "3"],
  ["nothing moves if it would cut off a member", 3, { cut: ["2-3"] }, undefined],
])("a leader with a slow disk picks a successor: %s", async (_title, count, faults, expected) => {
  const views = async () => viewsOf(count, { ...faults, views: { 1: SLOW, ...faults.views } });
  const members = idsOf(count).map((id): MemberFaults => (id === "1" ? { slow: "always" } : {}));
  expect(await successorIn(clusterOf(members, { views }))).toBe(expected);
});

it("a disk that is not four times faster than the leader's does not count", () => {
  const voter = (id: string, writeMs: number): Fitness => ({
    id,
    isResponding: true,
    lacks: "nothing",
    matchIndex: 1,
    hasFreeSpace: true,
    isDamaged: false,
    history: "same",
    writeMs,
    slowForMs: id === "1" ? 10_000 : 0,
    isSendingSnapshot: false,
    isSettled: true,
    handedOverMs: null,
  });
  const others = [voter("2", 50), voter("3", 50)];
  expect(chooseHandover(voter("1", 199), others)).toBeNull();
  expect(chooseHandover(voter("1", 200), others)).toEqual({ successor: "2", fault: "slow" });
});

test.each<[string, MemberFaults[], string | undefined]>([
  ["a slow leader skips a member that is catching up", [{ slow: "always" }, { isBehind: true }, {}], "3"],
  ["a damaged leader skips a damaged member", [{ isDamaged: true }, { isDamaged: true }, {}], "3"],
  [
    "a damaged leader stays if the others are damaged, down, full or behind",
    [{ isDamaged: true }, { isDamaged: true }, { isDown: true }, { isFull: true }, { isBehind: true }],
    undefined,
  ],
  ["a full leader prefers an intact member", [{ isFull: true }, { isDamaged: true }, {}], "3"],
  [
    "a full leader takes a damaged member if it must",
    [{ isFull: true }, { isDamaged: true }, { isBehind: true }],
    "2",
  ],
  ["a full leader stays if no majority has free space", [{ isFull: true }, { isFull: true }, {}], undefined],
  ["a longer retention moves nothing while no snapshot is needed", [{}, { keepsMore: true }, {}], undefined],
  [
    "a member with a longer retention sends a snapshot even if it has to catch up first",
    [{}, { keepsMore: true, isBehind: true }, { needsSnapshot: true }],
    "2",
  ],
  [
    "a damaged member sends no snapshot",
    [{}, { keepsMore: true, isDamaged: true }, { needsSnapshot: true }],
    undefined,
  ],
])("%s", async (_title, faults, expected) => {
  expect(await successorIn(clusterOf(faults))).toBe(expected);
});

it("a member that does not say whether it is damaged is not chosen", async () => {
  const repair = {
    damagedFiles: 1,
    isPeerDamaged: async (member: string) => (member === "2" ? null : false),
  };
  expect(await successorIn(clusterOf([{}, {}, {}], { repair }))).toBe("3");
});

it("a leader does not query the other members while its disk has been slow for less than ten seconds", async () => {
  const views = vi.fn(async () => viewsOf(3));
  await clusterOf([{ slow: "always" }, {}, {}], { views }).run(9);
  expect(views).not.toHaveBeenCalled();
});

test.each<[MemberFaults, number]>([
  [{ slow: "always" }, 60],
  [{ isDamaged: true }, 60],
  [{ isFull: true }, 3],
])("a leader with %j repeats a failed handover after %i seconds", async (faults, seconds) => {
  const cluster = clusterOf([faults, {}, {}]);
  const transfer = vi.spyOn(cluster, "transfer").mockRejectedValue(new Error("timeout"));
  while (transfer.mock.calls.length === 0 && cluster.second < 15) await cluster.run(1);
  await cluster.run(seconds - 1);
  expect(transfer.mock.calls).toEqual([["2"]]);
  await cluster.run(1);
  expect(transfer).toHaveBeenCalledTimes(2);
});

test.each<[MemberFaults[], string | undefined]>([
  [[{ isFull: true }, {}], "3"],
  [[{ isBehind: true }, { isFull: true }], "3"],
  [[{ isDown: true }, { needsSnapshot: true }], "3"],
  [[{ isDown: true }, { isDown: true }], undefined],
])(
  "a leader that has to leave members with %j takes %s, even during its cool-down",
  async (others, expected) => {
    const cluster = clusterOf([{ isDamaged: true }, {}, {}]);
    vi.spyOn(cluster, "transfer").mockRejectedValue(new Error("timeout"));
    const leadership = leadershipOf("1", cluster);
    leadership.check();
    await cluster.run(1);
    expect(leadership.handedOverMs).not.toBeNull();
    for (const [at, faults] of others.entries()) Object.assign(cluster.faultsOf(String(at + 2)), faults);
    expect(leadership.successor()).toBe(expected);
  },
);
