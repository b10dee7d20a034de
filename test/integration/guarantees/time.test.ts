/** Tests that timers such as session expiry and will delay never fire early in real time, even when the nodes' clocks are wrong. */
import { beforeEach, describe, expect, it, vi } from "vitest";
import { OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import type { Life } from "../../sim/nodes/life.ts";
import type { MemberLife } from "../../sim/nodes/member-life.ts";
import { EPOCH_MS } from "../../sim/world/sim-clock.ts";
import { delayed, HOUR_MS, retained, StagedCluster } from "./staged-cluster.ts";

let cluster: StagedCluster;

beforeEach(() => {
  cluster = new StagedCluster();
});

/** Connects a client whose session, will and presence each have a timer of `seconds`. Returns a function that disconnects it. */
async function visit(life: Life, seconds: number): Promise<() => void> {
  const { connection } = await cluster.connect(life, {
    clean: false,
    properties: { sessionExpiryInterval: seconds },
    will: { topic: "will", payload: Buffer.from("gone"), properties: { willDelayInterval: seconds } },
  });
  const presence = { topic: "online", info: null, graceMs: 1_000 * seconds };
  const hold = life.presences.hold({
    ...presence,
    identity: OPEN_IDENTITY,
    clientId: "",
    ended: () => undefined,
  });
  await cluster.until(() => cluster.payloadsOf("online").length > 0);
  return () => {
    connection.end();
    hold.release();
  };
}

function endsOfVisit(): boolean[] {
  const session = cluster.leader.life!.broker.state.sessions.byClientId("door");
  return [
    session === undefined,
    cluster.payloadsOf("will").length > 0,
    cluster.payloadsOf("online").length > 1,
  ];
}

/** Expects no timer to fire before `dueMs` of real time, and all to have fired within `lateMs` after it. */
async function expectEnds(ends: () => boolean[], dueMs: number, lateMs: number): Promise<void> {
  await cluster.until(() => ends().some(Boolean));
  expect(cluster.world.nowMs).toBeGreaterThanOrEqual(dueMs);
  await cluster.until(() => ends().every(Boolean));
  expect(cluster.world.nowMs).toBeLessThan(dueMs + lateMs);
}

it.each(["follower", "leader", "cluster"])(
  "session timers fire on time after a quick restart of an idle %s",
  async (who) => {
    await cluster.found();
    const node = who === "leader" ? cluster.leader : cluster.follower;
    await visit(node.life!, 25);
    await cluster.pass(42_000);
    const restarted = who === "cluster" ? cluster.nodes : [node];
    for (const one of restarted) one.crash("quietly");
    const dueMs = cluster.world.nowMs + 25_000;
    await cluster.start(...restarted);
    await expectEnds(endsOfVisit, dueMs, 5_000);
  },
);

it.each(["member", "edge"])("no timer fires early at an idle %s whose clock is behind", async (kind) => {
  await cluster.found();
  const life = kind === "edge" ? cluster.edge : cluster.follower.life!;
  (kind === "edge" ? cluster.edge : cluster.follower).wallOffsetMs = -10_000;
  const leave = await visit(life, 3);
  await cluster.pass(45_000);
  const dueMs = cluster.world.nowMs + 3_000;
  leave();
  cluster.send(life, delayed("alarm", 3_000));
  await cluster.request(life, retained("offer", "today", life.broker.nowMs() + 3_100));
  const { replica, broker } = cluster.leader.life!;
  const hasExpired = (): boolean => replica.machine.retainedOf("offer", broker.nowMs()) === undefined;
  await expectEnds(
    () => [...endsOfVisit(), cluster.payloadsOf("alarm").length > 0, hasExpired()],
    dueMs,
    500,
  );
});

it("session timers fire on time after a full outage, even if one member restarts with its clock an hour behind", async () => {
  const [first, second, last] = (await cluster.found()).nodes;
  await visit(first!.life!, 25);
  for (const node of cluster.nodes) node.crash("in a power cut");
  await cluster.pass(60_000);
  second!.wallOffsetMs = -HOUR_MS;
  await cluster.start(first!, second!);
  const dueMs = cluster.world.nowMs + 24_800;
  // The edge still has the correct time.
  await cluster.until(() => cluster.edge.broker.readiness().ready);
  await cluster.request(cluster.edge, retained("door", "open"));
  await cluster.start(last!);
  await expectEnds(endsOfVisit, dueMs, 3_000);
});

it("a delayed message is published on time after a clock correction and a restart", async () => {
  await cluster.found();
  await cluster.pass(2_000);
  for (const node of cluster.nodes) node.wallOffsetMs = 120_000;
  await cluster.pass(12_000);
  const dueMs = cluster.world.nowMs + 60_000;
  await cluster.request(cluster.edge, delayed("alarm", 60_000));
  for (const node of cluster.nodes) node.crash("in a power cut");
  await cluster.start(...cluster.nodes);
  await expectEnds(() => [cluster.payloadsOf("alarm").length > 0], dueMs, 3_000);
});

it.each([0, 1, 2])(
  "a new cluster does not take its time from initial member %i, whose clock is ahead",
  async (at) => {
    cluster.nodes[at]!.wallOffsetMs = HOUR_MS;
    await cluster.found();
    expect(cluster.edge.broker.nowMs() - EPOCH_MS).toBeCloseTo(cluster.world.nowMs, -3);
  },
);

it("session timers fire on time through repeated leader crashes and a clock that jumps back and forth", async () => {
  await cluster.found();
  const leave = await visit(cluster.edge, 25);
  const dueMs = cluster.world.nowMs + 25_000;
  leave();
  for (const hours of [1, -1, 1, -1]) {
    await cluster.pass(1_000);
    cluster.nodes[0]!.wallOffsetMs = hours * HOUR_MS;
    const { leader } = cluster;
    leader.crash("again");
    await cluster.start(leader);
  }
  await expectEnds(endsOfVisit, dueMs, 500);
});

it("a leader that wakes from a long freeze does not expire a session that was resumed meanwhile", async () => {
  await cluster.found();
  const follower = cluster.follower.life!;
  (await visit(follower, 10))();
  await cluster.pass(100);
  cluster.freeze(cluster.leader.life!, 20_000);
  await cluster.pass(5_000);
  await visit(follower, 10);
  await cluster.pass(30_000);
  expect(endsOfVisit()).toEqual([false, false, false]);
});

it("session timers fire on time when all members boot with clocks a week behind, and the clocks are then corrected", async () => {
  const weekMs = 168 * HOUR_MS;
  const { nodes, world } = await cluster.found();
  await cluster.pass(2_000);
  for (const node of nodes) node.crash("in a power cut");
  await cluster.pass(100_000);
  for (const node of nodes) node.wallOffsetMs = -weekMs;
  await cluster.start(...nodes);
  const leave = await visit(cluster.leader.life!, 25);
  const dueMs = world.nowMs + 25_000;
  leave();
  await cluster.until(() => cluster.edge.broker.readiness().ready);
  await cluster.request(cluster.edge, retained("door", "open"));
  for (const node of nodes) node.wallOffsetMs = 0;
  await expectEnds(endsOfVisit, dueMs, 1_000);
  for (const { broker } of [cluster.edge, ...nodes.map(({ life }) => life!)])
    expect(broker.dateMs() - EPOCH_MS).toBeCloseTo(world.nowMs, -3);
});

it.each([HOUR_MS, -HOUR_MS, 10_000, -10_000])(
  "a clock correction by %i ms shifts the dates, but not the session timers",
  async (ms) => {
    const { nodes, world } = await cluster.found();
    await cluster.pass(2_000);
    const leave = await visit(cluster.edge, 25);
    const dueMs = world.nowMs + 25_000;
    leave();
    for (const node of nodes) node.wallOffsetMs = ms;
    await expectEnds(endsOfVisit, dueMs, 500);
    expect(cluster.edge.broker.dateMs() - EPOCH_MS - ms).toBeCloseTo(world.nowMs, -3);
  },
);

describe.each(["follower", "leader"] as const)("session timers fire on time although the %s's", (role) => {
  it.each(["uptime", "uptime and wall clock"])("%s jumped three days ahead", async (what) => {
    await cluster.found();
    const node = cluster[role];
    (await visit(cluster.edge, 25))();
    const dueMs = cluster.world.nowMs + 25_000;
    await cluster.pass(2_000);
    node.clock!.uptimeOffsetMs = 72 * HOUR_MS;
    if (what !== "uptime") node.wallOffsetMs = 72 * HOUR_MS;
    await cluster.pass(2_000);
    expect(await cluster.request(node.life!, retained("door", "open"))).toBe("published");
    await expectEnds(endsOfVisit, dueMs, 500);
  });
});

it.each([1.08, 0.92])(
  "session timers fire on time although a follower's monotonic clock runs at the rate %d",
  async (rate) => {
    const { follower, world } = await cluster.found();
    (await visit(cluster.edge, 60))();
    const sinceMs = world.nowMs;
    follower.clock!.monotonicMs = () => sinceMs + rate * (world.nowMs - sinceMs);
    await cluster.pass(50_000);
    await cluster.request(follower.life!, retained("door", "open"));
    await expectEnds(endsOfVisit, sinceMs + 60_000, 500);
    expect(Math.abs(follower.life!.broker.nowMs() - cluster.leader.life!.broker.nowMs())).toBeLessThan(200);
  },
);

it.each(["follower", "leader", "cluster"] as const)(
  "the time that the %s spent suspended is counted exactly once by session timers",
  async (who) => {
    const { world } = await cluster.found();
    (await visit(cluster.edge, 60))();
    const dueMs = world.nowMs + 60_000;
    await cluster.pass(2_000);
    for (const { life, clock } of who === "cluster" ? cluster.nodes : [cluster[who]]) {
      const sinceMs = world.nowMs;
      cluster.freeze(life!, 30_000);
      clock!.monotonicMs = () => Math.max(sinceMs, world.nowMs - 30_000);
      clock!.uptimeOffsetMs = 30_000;
    }
    await cluster.pass(40_000);
    await expectEnds(endsOfVisit, dueMs, 500);
  },
);

it("when a clock correction reveals an outage, members and edges shorten message expiry by that time exactly once", async () => {
  const { nodes } = await cluster.found();
  await cluster.pass(2_000);
  const expiresAtMs = cluster.edge.broker.nowMs() + 10 * HOUR_MS;
  await cluster.request(cluster.edge, retained("offer", "today", expiresAtMs));
  for (const node of nodes) node.crash("in a power cut");
  await cluster.start(...nodes);
  for (const node of nodes) node.wallOffsetMs = 8 * HOUR_MS;
  await cluster.pass(5_000);
  for (const { broker, replica } of [cluster.edge, ...nodes.map(({ life }) => life!)]) {
    const kept = replica.machine.retainedOf("offer", 0)!;
    const reading = broker.messages.at(kept.topic.id, kept.position);
    await cluster.pass(100);
    expect(kept.expiresAtMs).toBeCloseTo(expiresAtMs - 8 * HOUR_MS, -3);
    expect((await reading)?.expiresAtMs).toBe(kept.expiresAtMs);
  }
});

describe("a member that becomes leader before it has applied its whole log", () => {
  /** Stops the member from applying log entries for `ms` after the next one, as a slow checkpoint would. */
  function holdEntries({ replica }: MemberLife, ms: number): void {
    const rest = (): Promise<void> => new Promise((resolve) => cluster.world.after(ms, resolve));
    vi.spyOn(replica, "rest").mockImplementationOnce(rest);
  }

  /** Gets `successor` elected, by crashing the leader when no other member has its last entry. Returns the third member. */
  async function elect(successor: MemberLife): Promise<Life> {
    const { leader, nodes, network } = cluster;
    const third = nodes.find((node) => node !== leader && node.life !== successor)!;
    network.cut(leader.id, third.id);
    await cluster.request(leader.life!, retained("door", "open"));
    leader.crash("for good");
    await cluster.until(() => successor.raft.isLeader);
    expect(successor.replica.appliedIndex).toBeLessThan(third.life!.replica.appliedIndex);
    return third.life!;
  }

  it.each([
    ["the log time lags", 0],
    ["the dates were corrected", 2_500],
  ])(
    "publishes no delayed message early, although the others restarted without it and %s",
    async (_how, ledMs) => {
      const { follower: survivor, leader, nodes, network, world } = await cluster.found();
      const others = nodes.filter((node) => node !== survivor);
      cluster.cutOff(survivor.life!);
      await cluster.request(leader.life!, retained("door", "shut"));
      for (const node of others) node.crash("in a power cut");
      await cluster.pass(60_000);
      leader.wallOffsetMs = -HOUR_MS;
      await cluster.start(...others);
      const dueMs = world.nowMs + 25_000;
      await cluster.request(cluster.leader.life!, delayed("alarm", 25_000));
      holdEntries(survivor.life!, 5_000);
      network.heal();
      await cluster.pass(ledMs);
      const third = await elect(survivor.life!);
      expect(third.replica.machine.offsetMs > 0).toBe(ledMs > 0);
      await expectEnds(() => [cluster.payloadsOf("alarm").length > 0], dueMs, 8_000);
    },
  );

  it("publishes a new delayed message on time, even if it has only just applied an old clock correction", async () => {
    const { follower, leader, nodes, world } = await cluster.found();
    await cluster.pass(2_000);
    const caughtUpMs = world.nowMs + 8_000;
    holdEntries(follower.life!, 8_000);
    await cluster.request(leader.life!, retained("door", "shut"));
    for (const node of nodes) node.wallOffsetMs = HOUR_MS;
    await cluster.until(() =>
      nodes.every((node) => node === follower || node.life!.replica.machine.offsetMs > 0),
    );
    const third = await elect(follower.life!);
    await cluster.pass(caughtUpMs - world.nowMs);
    expect(await cluster.request(third, delayed("alarm", 25_000))).toBe("delayed");
    await expectEnds(() => [cluster.payloadsOf("alarm").length > 0], caughtUpMs + 25_000, 3_000);
    expect(third.broker.dateMs() - EPOCH_MS - HOUR_MS).toBeCloseTo(world.nowMs, -3);
  });
});
