/** Tests the order of a rate-limited client's publishes when it moves to another node while some are still queued. */
import { beforeEach, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import type { Life } from "../../sim/nodes/life.ts";
import { change, grant, limit, user } from "../../unit/access/changes.ts";
import { StagedCluster } from "./staged-cluster.ts";

const KEPT = { clean: false, properties: { sessionExpiryInterval: 600 } };
const READINGS = Array.from({ length: 200 }, (_, i) => String(i));

let cluster: StagedCluster;
let leader: Life;
let follower: Life;

/** Starts a cluster that declares a silent node down after `goneAfterMs`. */
async function found(goneAfterMs: number): Promise<void> {
  cluster = await new StagedCluster({ goneAfterMs }).found();
  leader = cluster.leader.life!;
  follower = cluster.follower.life!;
  const rules = [
    grant("@anonymous", "write", "#"),
    limit("@anonymous", { publishesPerSecond: 10 }),
    user("admin"),
  ];
  expect(await cluster.request(leader, change(...rules))).toBe("done");
  await cluster.pass(200);
}

beforeEach(() => found(60_000));

async function upload(life: Life, session = {}): Promise<void> {
  const client = await cluster.connect(life, session);
  for (const reading of READINGS) client.publish("readings", reading, 0);
  await cluster.pass(200);
  expect(cluster.payloadsOf("readings").length).toBeLessThan(20);
}

/** Connects to the leader and publishes. Returns how long it takes until the message is stored. */
async function publishAtLeader(session = {}): Promise<number> {
  (await cluster.connect(leader, session)).publish("readings", "new");
  return cluster.until(() => cluster.payloadsOf("readings").includes("new"));
}

it.each([
  ["a clean session on a member", {}, () => follower],
  ["a persistent session on a member", KEPT, () => follower],
  ["a clean session on an edge", {}, () => cluster.edge],
])("the queue of %s is stored first, although that process is slow", async (_, session, lifeOf) => {
  await upload(lifeOf(), session);
  cluster.freeze(lifeOf(), 500);
  expect(await publishAtLeader(session)).toBeLessThan(2_000);
  expect(cluster.payloadsOf("readings")).toEqual([...READINGS, "new"]);
});

it("the queue is also stored first if the new connection publishes and disconnects at once", async () => {
  await upload(follower);
  cluster.freeze(follower, 500);
  const client = await cluster.connect(leader);
  client.publish("readings", "new", 0);
  client.leave();
  await cluster.pass(2_000);
  expect(cluster.payloadsOf("readings")).toEqual([...READINGS, "new"]);
});

it("the queue is also stored first if the client has made another connection in between", async () => {
  await upload(follower);
  cluster.freeze(follower, 1_500);
  await cluster.connect(cluster.nodes.find(({ life }) => life !== leader && life !== follower)!.life!);
  await publishAtLeader();
  expect(cluster.payloadsOf("readings")).toEqual([...READINGS, "new"]);
});

it("a previous connection that never published causes no long wait", async () => {
  await cluster.connect(follower);
  expect(await publishAtLeader()).toBeLessThan(500);
});

it.each([
  ["is declared down", limits.nodeGoneAfterMs, 0, limits.handoverMsMax - 1_000],
  ["takes too long", 60_000, limits.handoverMsMax, limits.handoverMsMax + 500],
])(
  "the wait ends if the old node %s, and its queue never follows the new message",
  async (_, goneAfterMs, minMs, maxMs) => {
    await found(goneAfterMs);
    await upload(follower);
    cluster.freeze(follower, 7_000);
    const waitedMs = await publishAtLeader();
    expect(waitedMs).toBeGreaterThanOrEqual(minMs);
    expect(waitedMs).toBeLessThan(maxMs);
    await cluster.pass(10_000);
    expect(cluster.payloadsOf("readings").at(-1)).toBe("new");
  },
);
