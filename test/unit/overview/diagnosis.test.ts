/** Tests how the cluster's problems and fault tolerance are derived from each member's view of the cluster. */
import * as fc from "fast-check";
import { describe, expect, it, test } from "vitest";
import { catchUpProblems, diagnose } from "../../../src/services/overview/health/diagnosis.ts";
import { toleranceOf } from "../../../src/services/overview/members/tolerance.ts";
import { disk, type Faults, idsOf, statusOf, viewsOf } from "./member-views.ts";

const HUNG = disk({ hungMs: 12_000 });
const LEADERLESS = { leaderId: "", isCutOff: true };
const STUCK = { cannotCommit: true };
const OVERLOADED = { overload: { stalledMs: 40_000, shedsClients: false } };
const STARVED = { ...OVERLOADED, ...LEADERLESS, connected: [], losses: { 1: 9, 2: 9, 3: 9 } };
const starting = (runningMs: number) => ({ runningMs, starting: "waiting for the leader" });

function listed(count: number, faults: Faults, learners: string[] = []): string {
  const { problems, tolerance } = diagnose(statusOf(count, learners), viewsOf(count, faults));
  const names = problems.map(({ severity, kind, node, subject }) =>
    [severity, kind, node, subject].filter(Boolean).join(" "),
  );
  return [`tolerates ${tolerance.failures}`, ...names].join(", ");
}

test.each<[string, number, Faults, string]>([
  ["three healthy members have no problem", 3, {}, "tolerates 1"],
  ["a single node has no problem", 1, {}, "tolerates 0"],
  ["two members have no problem", 2, {}, "tolerates 0"],
  ["a live member without a view counts as healthy", 3, { views: { 2: null } }, "tolerates 1"],
  [
    "one of three down puts the quorum at risk",
    3,
    { down: ["2"] },
    "tolerates 0, critical member_down 2, critical quorum_at_risk",
  ],
  ["one of five down is a warning", 5, { down: ["2"] }, "tolerates 1, warning member_down 2"],
  [
    "one of two down leaves no leader",
    2,
    { down: ["2"], views: { 1: LEADERLESS } },
    "tolerates -1, critical no_leader, critical member_down 2",
  ],
  [
    "a member with a hung disk does not count",
    3,
    { views: { 3: HUNG } },
    "tolerates 0, critical disk_hung 3, critical quorum_at_risk",
  ],
  [
    "a single node with a hung disk has no quorum",
    1,
    { views: { 1: HUNG } },
    "tolerates -1, critical disk_hung 1, critical quorum_at_risk",
  ],
  [
    "a member with a slow disk still counts",
    3,
    { views: { 1: disk({ slowMs: 600 }) } },
    "tolerates 1, warning disk_slow 1",
  ],
  [
    "a broken link between followers is named, and neither end is called down",
    3,
    { cut: ["2-3"] },
    "tolerates 0, critical link_broken 2 3, critical quorum_at_risk",
  ],
  [
    "a link that only one end reports as broken is named",
    3,
    { views: { 3: { connected: ["1"] } } },
    "tolerates 0, critical link_broken 2 3, critical quorum_at_risk",
  ],
  [
    "a follower that cannot reach the leader is cut off, but the cluster has a leader",
    3,
    { cut: ["1-2"], views: { 2: LEADERLESS } },
    "tolerates 0, critical link_broken 1 2, critical cut_off 2, critical quorum_at_risk",
  ],
  ["one broken link among five is a warning", 5, { cut: ["2-3"] }, "tolerates 2, warning link_broken 2 3"],
  [
    "a link that was lost three times is unstable",
    3,
    { views: { 3: { losses: { 1: 3, 2: 2 } } } },
    "tolerates 1, warning link_unstable 1 3",
  ],
  ["a brief startup is no problem", 3, { views: { 2: starting(29_000) } }, "tolerates 1"],
  [
    "a member that is still connecting has no broken link",
    5,
    { cut: ["2-3"], views: { 2: starting(100) } },
    "tolerates 2",
  ],
  [
    "a member that is ready before all others have redialed it has no broken link",
    5,
    { cut: ["2-3"], views: { 2: { runningMs: 900 } } },
    "tolerates 2",
  ],
  [
    "a member that is shutting down does not count, and has no broken link",
    5,
    { cut: ["2-3"], views: { 2: { isStopping: true } } },
    "tolerates 1",
  ],
  [
    "a member that does not finish starting does not count",
    3,
    { views: { 2: starting(30_000) } },
    "tolerates 0, critical member_starting 2, critical quorum_at_risk",
  ],
  [
    "a member that withholds its vote does not count",
    3,
    { views: { 2: { mayReplicate: false } } },
    "tolerates 0, critical quorum_at_risk",
  ],
  [
    "a member that needs a snapshot does not count",
    3,
    { views: { 1: { farBehind: ["3"] } } },
    "tolerates 0, critical quorum_at_risk",
  ],
  [
    "a follower that cannot commit is named, and does not count",
    3,
    { views: { 2: STUCK } },
    "tolerates 0, critical cannot_commit 2, critical quorum_at_risk",
  ],
  [
    "followers are not blamed for a leader that cannot commit",
    3,
    { views: { 1: STUCK, 2: STUCK, 3: { ...STUCK, isCutOff: true } } },
    "tolerates -1, critical cannot_commit 1, critical quorum_at_risk",
  ],
  [
    "a follower is not blamed for a leader whose links are all bad",
    3,
    { views: { 1: { losses: { 2: 5, 3: 5 } }, 2: STUCK } },
    "tolerates 0, warning link_unstable 1 2, warning link_unstable 1 3, critical cannot_commit 1, critical quorum_at_risk",
  ],
  [
    "a hung disk replaces its symptoms",
    3,
    { views: { 3: { ...HUNG, ...STUCK, steppedDownAgoMs: 9_000 } } },
    "tolerates 0, critical disk_hung 3, critical quorum_at_risk",
  ],
  [
    "a leader that was replaced is named for a minute",
    3,
    { views: { 2: { steppedDownAgoMs: 59_000 }, 3: { steppedDownAgoMs: 60_000 } } },
    "tolerates 1, warning leader_stalled 2",
  ],
  [
    "the member on every bad link comes first",
    3,
    { views: { 3: { losses: { 1: 3, 2: 3 } } } },
    "tolerates 1, warning link_unstable 3 1, warning link_unstable 3 2",
  ],
  [
    "a member that was connected a moment ago is only a warning, but does not count",
    3,
    { down: ["3"], views: { 2: { reached: ["1", "3"] } } },
    "tolerates 0, warning member_down 3",
  ],
  [
    "a member whose response is late is not blamed while another is connected to it",
    3,
    { down: ["3"], views: { 2: { connected: ["1", "3"] } } },
    "tolerates 0",
  ],
  [
    "a link that was up a moment ago is not broken",
    3,
    { views: { 3: { connected: ["1"], reached: ["1", "2"] } } },
    "tolerates 0",
  ],
  [
    "a node with bad links does not blame a member whose response is late",
    3,
    { down: ["3"], views: { 1: { losses: { 2: 4, 3: 4 } }, 2: { connected: ["1", "3"] } } },
    "tolerates 0, warning link_unstable 1 2, warning link_unstable 1 3",
  ],
  [
    "a node that reaches nobody calls nobody down",
    3,
    { down: ["2", "3"], views: { 1: LEADERLESS } },
    "tolerates -1, critical no_leader",
  ],
  [
    "a node that reaches nobody but still knows a leader is cut off",
    3,
    { down: ["2", "3"] },
    "tolerates -1, critical cut_off 1",
  ],
  [
    "members that are all short of CPU are overloaded, and nothing else",
    3,
    {
      down: ["3"],
      views: { 1: { ...STARVED, reached: ["2", "3"] }, 2: { ...STARVED, reached: ["1", "3"] } },
    },
    "tolerates -1, warning overloaded 1, warning overloaded 2",
  ],
  [
    "overload is critical at a member that sends its clients away",
    3,
    { views: { 2: { isCutOff: true, overload: { stalledMs: 50_000, shedsClients: true } } } },
    "tolerates 1, critical overloaded 2",
  ],
  [
    "overload does not hide a dead member",
    3,
    { down: ["3"], views: { 1: OVERLOADED, 2: OVERLOADED } },
    "tolerates 0, warning overloaded 1, warning overloaded 2, critical member_down 3, critical quorum_at_risk",
  ],
])("%s", (_title, count, faults, expected) => {
  expect(listed(count, faults)).toBe(expected);
});

it("a learner does not affect the cluster's fault tolerance, whether it is up or down", () => {
  expect(listed(4, {}, ["4"])).toBe("tolerates 1");
  expect(listed(4, { down: ["4"] }, ["4"])).toBe("tolerates 1, warning member_down 4");
});

it("without a leader, removing a member is not advised, and recovery only if most do not respond", () => {
  const remedies = (faults: Faults) =>
    diagnose(statusOf(3), viewsOf(3, faults))
      .problems.map(({ remedy }) => remedy)
      .join();
  const views = { 1: LEADERLESS, 3: { ...LEADERLESS, ...HUNG } };
  expect(remedies({ down: ["2"] })).toContain("cluster remove 2");
  expect(remedies({ down: ["2"], views })).not.toMatch(/cluster remove|recover/);
  expect(remedies({ down: ["2", "3"], views })).toContain("jangada recover");
  expect(remedies({ down: ["2", "3"], views })).not.toContain("cluster remove");
});

test.each<[string, Faults]>([
  ["reaches nobody", { down: ["2", "3"] }],
  ["is cut off", { down: ["3"], views: { 1: { isCutOff: true } } }],
  ["cannot commit", { down: ["3"], views: { 1: STUCK } }],
  ["is overloaded", { down: ["3"], views: { 1: OVERLOADED } }],
  ["keeps losing its connection to the member", { down: ["3"], views: { 1: { losses: { 3: 3 } } } }],
  ["has no second opinion", { down: ["3"], views: { 2: null } }],
])("a node that knows a leader but %s does not advise a removal", (_, faults) => {
  expect(JSON.stringify(diagnose(statusOf(3), viewsOf(3, faults)))).not.toContain("cluster remove");
});

it("a member that a hung disk has cut off is not also told to check its network", () => {
  expect(listed(3, { views: { 3: { ...HUNG, isCutOff: true } } })).not.toContain("cut_off");
});

it("a starting member that withholds its vote is named after five seconds", () => {
  const views = { 2: { ...starting(5_000), mayReplicate: false } };
  expect(listed(3, { views })).toContain("critical member_starting 2");
});

it("a member that is catching up is shown with its progress", () => {
  const status = statusOf(1);
  const catchUp = { by: "log", bytesLeft: 1_024, bytesTotal: 4_096, secondsLeft: 90 } as const;
  const members = status.members.map((member) => ({ ...member, catchUp }));
  const [problem] = catchUpProblems({ ...status, leaderId: "1", members });
  expect(problem?.cause).toContain("1 KiB of 4 KiB left, about 1.5 min");
});

describe("the fault tolerance", () => {
  test.each<[number, Faults, string]>([
    [1, {}, "No member may fail: node 1 is the only voter."],
    [3, {}, "1 more member may fail: 3 of 3 voters can store writes."],
    [5, {}, "2 more members may fail: 5 of 5 voters can store writes."],
    [
      3,
      { views: { 2: HUNG } },
      "No more members may fail: 2 of 3 voters can store writes. Writes stop if node 1 or 3 fails.",
    ],
    [
      3,
      { cut: ["2-3"] },
      "No more members may fail: 3 of 3 voters can store writes, and a link between them is broken. Writes stop if node 1 fails.",
    ],
    [3, { down: ["2"], views: { 3: HUNG } }, "There is no quorum: 1 of 3 voters can store writes."],
  ])("of %i members with %j is summarized in one line", (count, faults, summary) => {
    expect(toleranceOf(idsOf(count), viewsOf(count, faults)).summary).toBe(summary);
  });

  it("is one less than the fewest failures that leave no member able to reach a majority", async () => {
    const cases = fc.integer({ min: 1, max: 7 }).chain((count) => {
      const ids = idsOf(count);
      const pairs = ids.flatMap((one, at) => ids.slice(at + 1).map((other) => `${one}-${other}`));
      return fc.tuple(fc.constant(ids), fc.subarray(ids, { maxLength: 1 }), fc.subarray(pairs));
    });
    const property = fc.property(cases, ([ids, down, cut]) => {
      const subsets = ids.reduce<string[][]>((all, id) => all.flatMap((set) => [set, [...set, id]]), [[]]);
      const fatal = subsets.filter((failed) => {
        const left = ids.filter((id) => !failed.includes(id) && !down.includes(id));
        const reach = (id: string) => left.filter((to) => !cut.includes([id, to].sort().join("-"))).length;
        return left.every((id) => 2 * reach(id) <= ids.length);
      });
      const smallest = Math.min(...fatal.map(({ length }) => length));
      expect(toleranceOf(ids, viewsOf(ids.length, { down, cut }))).toMatchObject({
        failures: smallest - 1,
        needed: smallest === 1 ? ids.filter((id) => fatal.some((set) => set.join() === id)) : [],
      });
    });
    await fc.assert(property, { seed: 1, numRuns: 200 });
  });
});
