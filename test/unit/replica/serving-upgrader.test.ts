/** Tests when a cluster below the oldest serving version is upgraded. */
import { expect, it, vi } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { ServingUpgrader } from "../../../src/replica/maintenance/serving-upgrader.ts";

type Limit = number | null;
const VOTERS = ["1", "2", "3"];

/** Sets up the leader of three voters. A fourth limit is a learner's. */
function leaderOf(limits: readonly Limit[], machine = { clusterVersion: 7, streamTag: "abcd" }) {
  const state = { isLeader: true, adopted: [] as number[] };
  const logger = { ...silentLogger, info: vi.fn(), warn: vi.fn() };
  const upgrader = new ServingUpgrader({
    submit(command, done) {
      if (command.kind !== "adopt-behaviour") throw new Error(`${command.kind} was submitted`);
      state.adopted.push(command.clusterVersion);
      machine.clusterVersion = command.clusterVersion;
      done({ kind: "done" });
    },
    machine: () => machine,
    isReadyLeader: () => state.isLeader,
    voters: () => VOTERS,
    limits: async () => new Map(limits.map((limit, at) => [String(at + 1), limit])),
    logger,
  });
  return { upgrader, state, logger };
}

const newCluster = () => ({ clusterVersion: 1, streamTag: "" });

it.each<[string, Limit[], number[]]>([
  ["all members are new", [12, 12, 12], [12]],
  ["the others allow a later version", [12, 13, 13], [12]],
  ["one voter is dead", [12, 12, null], [12]],
  ["a learner is dead too", [12, 12, null, null], [12]],
  ["two voters are dead", [12, null, null], []],
  ["only a learner responds", [12, null, null, 12], []],
  ["a voter is too old", [12, 12, 11], []],
  ["a learner is too old", [12, 12, 12, 11], []],
])("old data needs a majority and no member that is too old: %s", async (_, limits, adopted) => {
  const { upgrader, state } = leaderOf(limits);
  await upgrader.attempt();
  await upgrader.attempt();
  expect(state.adopted).toEqual(adopted);
  expect(upgrader.isNeeded).toBe(adopted.length === 0);
});

it.each<[string, Limit[], number[]]>([
  ["all members are new", [12, 12, 12], [12]],
  ["all members allow a later version", [14, 13, 14], [13]],
  ["a member is slow to respond", [12, 12, null], []],
  ["a member is too old", [12, 12, 11], []],
])("a new cluster adopts the highest version of all its members: %s", async (_, limits, adopted) => {
  const { upgrader, state, logger } = leaderOf(limits, newCluster());
  await upgrader.attempt();
  expect(state.adopted).toEqual(adopted);
  expect(logger.info).not.toHaveBeenCalled();
});

it("a node that loses its leadership while it asks the members proposes nothing", async () => {
  const { upgrader, state } = leaderOf([12, 12, 12]);
  const attempt = upgrader.attempt();
  state.isLeader = false;
  await attempt;
  expect(state.adopted).toEqual([]);
});

it("the leader names the members that are too old once, and upgrades when they have stopped", async () => {
  const limits: Limit[] = [12, 12, 11];
  const { upgrader, logger } = leaderOf(limits);
  await upgrader.attempt();
  await upgrader.attempt();
  expect(logger.warn.mock.calls).toEqual([[{ members: ["3"] }, expect.stringContaining("version 12")]]);
  expect(upgrader.advice).toMatch(/at cluster version 7.*stop all members.*release 2\.0\.0/);
  limits[2] = null;
  await upgrader.attempt();
  expect(upgrader.advice).toBeNull();
});

it("a new cluster gets advice only if a member is too old", async () => {
  const { upgrader } = leaderOf([12, 12, 11], newCluster());
  expect(upgrader.advice).toBeNull();
  await upgrader.attempt();
  expect(upgrader.advice).toContain("--max-cluster-version");
});
