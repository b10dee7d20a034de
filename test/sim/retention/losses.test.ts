/** Simulation runs in which retention removes many messages. `LossAudit` must find a valid reason for every removal. */

import { expect, onTestFinished, test, vi } from "vitest";
import { sample } from "../../support/effort.ts";
import { contentTypeOf, payloadOf } from "../checkers/ledger.ts";
import {
  FULL_BUDGETS,
  FULL_NODE,
  MIXED_MEMBERS,
  OWN_RETENTION,
  withBacklog,
} from "../mutants/loss-mutants.ts";
import { Group } from "../nodes/group.ts";
import { PLENTY, profileOf } from "../profile.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { createSetting, type RunResult, run } from "../simulation.ts";
import { World } from "../world/world.ts";
import { LossAudit } from "./loss-audit.ts";

const SEEDS = sample(2, 40);
const SEEDS_MAX = 40;

test.each([
  ["removed by the node's bytes", 1, FULL_NODE],
  ["removed by a rule's budget", 1, FULL_BUDGETS],
  ["removed by a topic's bytes", 1, OWN_RETENTION],
  ["removed by the backlog limit", 1, withBacklog(5_000)],
  ["removed by the node's age", 3, MIXED_MEMBERS],
] as const)(
  "under faults, messages are %s only as documented",
  { timeout: SLICE_TIMEOUT_MS },
  async (count, nodes, conditions) => {
    const results: RunResult[] = [];
    for (let seed = 1; seed <= SEEDS || (seed <= SEEDS_MAX && total(results, count) === 0); seed += 1)
      results.push(await run({ length: "short", seed, nodes, ...conditions }));
    expect(violations(results)).toEqual([]);
    expect(total(results, count)).toBeGreaterThan(0);
  },
);

/** Sets up a cluster in which three members store one reading. The fourth member is the leader, and its short retention has removed it. */
async function withShortRetentionLeader(retentionAgeMs: number) {
  const world = new World(1);
  world.isCalm = true;
  const setting = createSetting(world, {
    ...profileOf(world.chance, 3, "short", "twins"),
    hasFullDisks: false,
    retentionAgeMs,
    retentionBytes: PLENTY,
    memberSettings: { 4: { retentionAgeMs: 100 } },
    retentionPeriodMs: 50,
    topicEmptyMs: 100,
    snapshotLogBytes: 6_000,
  });
  const group = new Group(setting, () => undefined);
  const until = async (isDone: () => boolean): Promise<void> => {
    const isReached = await world.runUntil(world.nowMs + 2 * retentionAgeMs, isDone);
    expect(world.violation).toBeNull();
    expect(isReached).toBe(true);
  };
  const storedMessages = (): (number | undefined)[] =>
    group.serving().map(({ replica, store }) => {
      const topic = replica.machine.topics.byName("quiet");
      return topic && store.stats(topic.id).messages;
    });

  for (const node of group.nodes) void node.start();
  await until(() => group.serving().length === 3);
  const publish = (topic: string, id: string) => {
    const body = { payload: payloadOf(id, 10), contentType: contentTypeOf(id) };
    const messages = [
      { ...body, qos: 1, retain: false, expiresAtMs: 0, properties: new Uint8Array(0) } as const,
    ];
    const options = { autoCreate: true, idempotency: null, sessionNumber: 0, receipt: null };
    group.door()?.submit({ kind: "publish", topic, messages, ...options }, () => undefined);
  };
  publish("quiet", "reading");
  await until(() => storedMessages().every((count) => count === 1));

  const fourth = group.add("joins as voter");
  void fourth.start();
  await until(() => fourth.isServing && setting.history.voters.has(fourth.id));
  const transfer = group.door()?.cluster.transferLeadership(fourth.id);
  await until(() => fourth.life?.raft.isLeader === true);
  await world.runUntil(world.nowMs + 3_000);
  expect(world.violation).toBeNull();
  expect(await transfer).toBe(fourth.id);
  expect(storedMessages()).toEqual([1, 1, 1, 0]);
  return { world, group, until, publish, storedMessages };
}

test("a new leader with a shorter retention removes a topic only when it is empty on all members", async () => {
  const { until, storedMessages } = await withShortRetentionLeader(6_000);
  await until(() => storedMessages().every((count) => count === undefined));
});

test("when the leader has a short retention, a snapshot is fetched from a member with a longer retention", async () => {
  const { world, group, until, publish, storedMessages } = await withShortRetentionLeader(20_000);
  const lagging = group.nodes[0]!;
  void lagging.stop();
  for (let count = 0; count < 500; count += 1) {
    await world.runUntil(world.nowMs + 10);
    publish("busy", `filler-${count}`);
  }
  const snapshotInstalled = vi.spyOn(LossAudit.prototype, "snapshotInstalled");
  onTestFinished(() => snapshotInstalled.mockRestore());
  void lagging.start();
  await until(() => snapshotInstalled.mock.calls.length > 0);
  await world.runUntil(world.nowMs + 1_000);
  expect(storedMessages()).toEqual([1, 1, 1, 0]);
});
