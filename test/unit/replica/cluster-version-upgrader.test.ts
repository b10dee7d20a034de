/** Tests that the leader proposes a new cluster version exactly once, when every member and edge supports it. */
import { beforeEach, expect, it, vi } from "vitest";
import { type Logger, silentLogger } from "../../../src/base/runtime/logger.ts";
import { ClusterVersionUpgrader } from "../../../src/replica/maintenance/cluster-version-upgrader.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { ManualClock } from "../../support/manual-clock.ts";

let clock: ManualClock;
let submitted: Command[];
let known: number | null;
let edges: readonly string[] | null;
let isLeader: boolean;
let behaviour: number;

async function pass(seconds: number): Promise<void> {
  for (let i = 0; i < seconds; i += 1) {
    clock.advance(1_000);
    await new Promise((resolve) => setImmediate(resolve));
  }
}

beforeEach(() => {
  clock = new ManualClock();
  submitted = [];
  known = 12;
  edges = [];
  isLeader = true;
  behaviour = 11;
});

function start(logger: Logger = silentLogger): void {
  new ClusterVersionUpgrader({
    clock,
    submit: (command, done) => {
      submitted.push(command);
      if (command.kind === "adopt-behaviour") behaviour = command.clusterVersion;
      done({ kind: "done" });
    },
    isLeader: () => isLeader,
    clusterVersion: () => behaviour,
    newest: behaviour + 1,
    common: async () => known,
    edgesLacking: async () => edges,
    periodMs: 1_000,
    logger,
  }).start();
}

it("a single node upgrades its cluster version immediately at startup", async () => {
  start();
  await new Promise((resolve) => setImmediate(resolve));
  expect(submitted).toEqual([{ kind: "adopt-behaviour", clusterVersion: 12 }]);
});

it("the leader proposes the upgrade exactly once, as soon as all members support the version", async () => {
  known = null;
  start();
  await pass(3);
  known = 11;
  await pass(3);
  expect(submitted).toEqual([]);
  known = 12;
  await pass(5);
  expect(submitted).toEqual([{ kind: "adopt-behaviour", clusterVersion: 12 }]);
});

it("a follower does not propose an upgrade", async () => {
  isLeader = false;
  start();
  await pass(3);
  expect(submitted).toEqual([]);
});

it("the leader delays a cluster version upgrade for older edges, and logs their names periodically", async () => {
  edges = null;
  const warn = vi.fn();
  start({ ...silentLogger, warn });
  await pass(3);
  edges = ["edge-a", "edge-b"];
  await pass(3);
  edges = ["edge-b"];
  await pass(700);
  expect(submitted).toEqual([]);
  expect(warn.mock.calls.map(([facts]) => facts.edges)).toEqual([
    ["edge-a", "edge-b"],
    ["edge-b"],
    ["edge-b"],
  ]);
  edges = [];
  await pass(2);
  expect(submitted).toEqual([{ kind: "adopt-behaviour", clusterVersion: 12 }]);
});

it("the leader logs that the upgrade is complete", async () => {
  const info = vi.fn();
  start({ ...silentLogger, info });
  await pass(1);
  expect(info.mock.calls).toEqual([[{ behaviour: 12 }, expect.stringContaining("the upgrade is complete")]]);
});
