/** Tests when a node's measurements are reported as problems in the cluster overview, and when those problems clear. */
import { describe, expect, it } from "vitest";
import { createMetrics } from "../../../src/base/runtime/metrics.ts";
import { StallSensor } from "../../../src/base/runtime/stall-sensor.ts";
import type { OverviewProblem } from "../../../src/services/overview/base/report.ts";
import {
  clusterVersionProblems,
  versionLimitProblems,
} from "../../../src/services/overview/health/cluster-version.ts";
import { consumerProblems } from "../../../src/services/overview/health/consumers.ts";
import { loginServiceProblems, MINUTE_MS } from "../../../src/services/overview/health/problems.ts";
import {
  busyProblems,
  clockProblems,
  descriptorProblems,
} from "../../../src/services/overview/health/process.ts";
import {
  fallingBehindProblems,
  leaderChangeProblems,
} from "../../../src/services/overview/health/replication.ts";
import { STALLED_MS, StalledConsumers } from "../../../src/services/overview/health/stalled-consumers.ts";
import { backlogProblems, backupProblems } from "../../../src/services/overview/health/storage.ts";
import { droppedProblems, overloadProblems } from "../../../src/services/overview/health/traffic.ts";
import { History } from "../../../src/services/overview/statistics/history.ts";
import { Meters, STEP_MS } from "../../../src/services/overview/statistics/meters.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Consumer } from "../../../src/state-machine/consumers/consumer-view.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const named = (problems: Iterable<OverviewProblem>): string =>
  [...problems].map(({ kind, node }) => `${kind} ${node}`).join();

function statusOf(members: readonly object[], more = {}) {
  const member = { role: "voter", peer: null, alive: true, matchIndex: 50_000 } as const;
  const all = members.map((changes, at) => ({ ...member, id: String(at + 1), ...changes }));
  return {
    nodeId: "1",
    leaderId: "1",
    term: 1,
    commitIndex: 50_000,
    appliedIndex: 50_000,
    members: all,
    ...more,
  };
}

function sampled() {
  const [clock, metrics] = [new ManualClock(), createMetrics()];
  const history = new History({ metrics, clock, meters: new Meters(clock), clientCount: () => 0 });
  const pass = async (ms: number, eachStep = (): void => undefined): Promise<void> => {
    await history.now();
    for (let step = 0; step < ms / STEP_MS; step += 1) {
      eachStep();
      clock.advance(STEP_MS);
      await history.step();
    }
  };
  return { metrics, history, pass };
}

it("overload is reported as a problem only if requests keep being refused, and clears after a minute", async () => {
  const { metrics, history, pass } = sampled();
  await pass(MINUTE_MS, () => metrics.protocol("http").refused("not_found"));
  await pass(2 * STEP_MS, () => metrics.protocol("http").refused("overloaded"));
  expect(named(overloadProblems("1", history))).toBe("");
  await pass(STEP_MS, () => metrics.protocol("mqtt").refused("overloaded"));
  expect([...overloadProblems("1", history)]).toMatchObject([
    { cause: expect.stringContaining("3 requests") },
  ]);
  await pass(MINUTE_MS);
  expect(named(overloadProblems("1", history))).toBe("");
});

it("dropped messages are reported as a problem for a minute, unless they were for offline sessions", async () => {
  const { metrics, history, pass } = sampled();
  const { dropped } = metrics.protocol("mqtt");
  await pass(STEP_MS, () => dropped("offline", 100));
  expect(named(droppedProblems("1", history))).toBe("");
  await pass(STEP_MS, () => dropped("rate_limited", 2));
  await pass(STEP_MS, () => dropped("not_authorized", 7));
  const cause = expect.stringContaining(": 7 for the reason not_authorized, 2 for the reason rate_limited.");
  expect([...droppedProblems("1", history)]).toMatchObject([{ cause }]);
  await pass(MINUTE_MS);
  expect(named(droppedProblems("1", history))).toBe("");
});

it("seven leader changes are reported as a problem for five minutes, unless a rolling restart explains them", async () => {
  const { metrics, history, pass } = sampled();
  const inClusterOf = (size: number) => named(leaderChangeProblems(statusOf(Array(size).fill({})), history));
  await pass(6 * STEP_MS, () => metrics.leaderChanges.inc());
  expect(inClusterOf(3)).toBe("");
  await pass(STEP_MS, () => metrics.leaderChanges.inc());
  expect([inClusterOf(3), inClusterOf(5)]).toEqual(["leader_changes null", ""]);
  await pass(5 * MINUTE_MS);
  expect(inClusterOf(3)).toBe("");
});

it.each([
  ["most logins are never sent to it", 1, 0, "critical"],
  ["most logins get a response", 100, 0, "warning"],
  ["it has stopped failing", 1, 20_000, "warning"],
])(
  "the login service is reported as slow based on the last minute only: %s",
  async (_title, accepted, ageMs, severity) => {
    const { metrics, history, pass } = sampled();
    let steps = 0;
    metrics.totals("login_questions", "help", "outcome", () => [["accepted", accepted * steps]]);
    metrics.totals("logins_unasked", "help", "reason", () => [["overloaded", 10 * steps]]);
    await pass(STEP_MS, () => void steps++);
    const problems = loginServiceProblems(
      "1",
      { reason: "slow", ageMs, inRow: 0 },
      history.events(MINUTE_MS),
    );
    expect([...problems]).toMatchObject([{ severity }]);
  },
);

it("a node is reported as busy for a minute after repeated event loop stalls, but not after a single long pause", async () => {
  const [clock, metrics] = [new ManualClock(), createMetrics()];
  const times = () => ({ runningMs: 0, waitingMs: 0 });
  const meter = () => ({ activeMs: () => 0, times, collectingMs: () => 0, close: () => undefined });
  const sensor = new StallSensor(clock, { meter, metrics, logger: { info: () => undefined } });
  const stall = (ms: number): void => {
    clock.spend(ms + (clock.nextTimerMs ?? 0));
    clock.advance(0);
    clock.turn();
  };
  const problems = () => named(busyProblems("1", sensor.recentStalls()));
  sensor.start();
  stall(3_600_000);
  expect(problems()).toBe("");
  clock.advance(MINUTE_MS);
  for (let count = 0; count < 5; count += 1) stall(300);
  expect(problems()).toBe("");
  for (let count = 0; count < 5; count += 1) stall(1_000);
  await metrics.expose();
  expect(problems()).toBe("busy 1");
  clock.advance(MINUTE_MS);
  expect(problems()).toBe("");
});

const catchUp = { by: "log", bytesLeft: 1, bytesTotal: 2 };

it.each([
  ["it has not applied them", [{}], { appliedIndex: 39_999, leaderId: "" }, "falling_behind 1"],
  ["it is just within the limit", [{}], { appliedIndex: 40_000 }, ""],
  ["the leader cannot get them to it", [{}, { matchIndex: 1 }], {}, "falling_behind 2"],
  [
    "its lag does not shrink",
    [{}, { matchIndex: 1, catchUp: { ...catchUp, secondsLeft: null } }],
    {},
    "falling_behind 2",
  ],
  ["it is catching up", [{}, { matchIndex: 1, catchUp: { ...catchUp, secondsLeft: 9 } }], {}, ""],
  ["it is down", [{}, { matchIndex: 1, alive: false }], {}, ""],
  ["a new leader does not know its progress", [{}, { matchIndex: 0 }], {}, ""],
])(
  "a member that lacks entries is reported as falling behind only if the lag is large and lasting (case: %s)",
  (_title, members, more, expected) => {
    expect(named(fallingBehindProblems(statusOf(members, more)))).toBe(expected);
  },
);

it("clock offset, file descriptors, backlogs and backup age are reported only beyond their thresholds", () => {
  const disk = { state: "ok", freeBytes: 500, totalBytes: 1_000 };
  const beyondBy = (excess: number) => [
    ...clockProblems("1", -5_000 - excess),
    ...descriptorProblems("1", { open: 800 + excess, max: 1_000 }),
    ...backlogProblems("1", 500 + excess, disk),
    ...backupProblems(1, 1 + 26 * 3_600_000 + excess),
  ];
  expect(named(beyondBy(0))).toBe("");
  expect(named(beyondBy(1))).toBe(
    "clock_offset 1,descriptors_low 1,backlogs_hold_disk 1,backup_overdue null",
  );
  expect(named(backupProblems(null, Date.now()))).toBe("");
});

describe("a cluster below the newest cluster version", () => {
  it.each([
    ["an old member holds it", { 1: 10, 2: 9, 3: 10 }, "cluster_version_held 2"],
    ["an old edge holds it", { 1: 10, "edge-a": 9, "edge-b": 10 }, "cluster_version_held edge-a"],
    ["nothing holds it just before the rise", { 1: 10, 2: 10, "edge-a": 10 }, ""],
    ["nothing holds it while only an edge is newer", { 1: 9, "edge-a": 10 }, ""],
  ])("is reported only if a node holds it back: %s", (_title, supported, expected) => {
    const reports = Object.entries(supported).map(
      ([node, behaviour]) => [node, { build: { version: "1.1.0", behaviour } }] as const,
    );
    expect(named(clusterVersionProblems(9, new Map(reports)))).toBe(expected);
  });

  it("is blamed on --max-cluster-version only when the cluster version equals that flag's value", () => {
    const newest = NEWEST_CLUSTER_VERSION;
    expect(named(versionLimitProblems("1", newest - 2, newest - 1))).toBe("");
    expect(named(versionLimitProblems("1", newest - 1, newest - 1))).toBe("cluster_version_held 1");
    expect(named(versionLimitProblems("1", newest - 1, null))).toBe("");
    expect(named(versionLimitProblems("1", newest, newest))).toBe("");
  });
});

describe("a consumer with work", () => {
  function watched() {
    const clock = new ManualClock();
    const consumer = {
      ...{ number: 1, name: "jobs", size: 3, backlog: null, counts: { done: 0, dead: 0 }, lastError: null },
      ...{
        isPaused: false,
        isUnauthorized: false,
        downSinceMs: 0,
        lostAtMs: 0,
        settings: { destination: "" },
      },
    };
    const all = [consumer as unknown as Consumer];
    const machine = { timeMs: 0, consumers: { all: () => all } };
    const stalled = new StalledConsumers({ clock, machine: () => machine as unknown as Machine });
    const apply = (changes: Partial<typeof consumer>): void => {
      Object.assign(consumer, changes);
      machine.timeMs += 1;
      stalled.step();
    };
    apply({});
    const kinds = () =>
      [...consumerProblems(all, new Map(), { nowMs: 0, isAdmin: true, stalled })].map(({ kind }) => kind);
    return { clock, apply, kinds };
  }

  it("is stalled after 15 minutes without a finished job, until it finishes one", () => {
    const { clock, apply, kinds } = watched();
    clock.advance(STALLED_MS);
    apply({ size: 4 });
    expect(kinds()).toEqual([]);
    clock.advance(1);
    expect(kinds()).toEqual(["consumer_stalled"]);
    apply({ counts: { done: 1, dead: 0 } });
    expect(kinds()).toEqual([]);
  });

  it.each([
    ["paused", { isPaused: true }, { isPaused: false }],
    ["without work", { size: 0 }, { size: 1 }],
  ])("is not reported as stalled because of the time that it was %s", (_title, before, after) => {
    const { clock, apply, kinds } = watched();
    apply(before);
    clock.advance(2 * STALLED_MS);
    expect(kinds()).not.toContain("consumer_stalled");
    apply(after);
    expect(kinds()).toEqual([]);
  });
});
