/** Tests that a node whose writes are stuck says so, although heartbeats and reads work. The clock is simulated. */
import { expect, it } from "vitest";
import { noise } from "../../../load/lib/noise.ts";
import { shapes } from "../../../src/services/overview/base/report.ts";
import type { Logged } from "../edges/stage.ts";
import { SteppedCluster } from "../edges/stepped-cluster.ts";

const LARGE = noise(3_000);

/** Publishes a large message, and lets time pass until the request has succeeded or failed. */
async function publishLarge(cluster: SteppedCluster, { url }: Logged): Promise<number> {
  return (await cluster.during(fetch(`${url}/topics/a/messages`, { method: "POST", body: LARGE }))).status;
}

async function readiness(cluster: SteppedCluster, nodes: readonly Logged[]): Promise<number[]> {
  const responses = await cluster.during(Promise.all(nodes.map(({ url }) => fetch(`${url}/readyz`))));
  return responses.map(({ status }) => status);
}

async function stuckNodesAt(cluster: SteppedCluster, { url }: Logged): Promise<(string | null)[]> {
  const body = await cluster.during(fetch(`${url}/overview`).then((response) => response.json()));
  return shapes.overview
    .parse(body)
    .problems.flatMap(({ kind, node }) => (kind === "cannot_commit" ? [node] : []));
}

it("a follower whose large writes do not reach the leader is named and not ready, and recovers without traffic", async () => {
  const cluster = await SteppedCluster.start();
  const members = await cluster.byRole();
  const [leader, follower] = members;
  cluster.cut(follower, "narrow");
  await cluster.pass(20_000);
  expect(await readiness(cluster, members), "an idle node is ready").toEqual([200, 200, 200]);
  expect(await publishLarge(cluster, follower)).toBeGreaterThan(500);
  expect(await readiness(cluster, members), "one timeout is not enough").toEqual([200, 200, 200]);
  await cluster.pass(7_000);
  expect(await readiness(cluster, members)).toEqual([200, 503, 200]);
  for (const member of members) expect(await stuckNodesAt(cluster, member)).toEqual([follower.node.nodeId]);
  cluster.heal();
  await cluster.pass(10_000);
  expect(await readiness(cluster, members)).toEqual([200, 200, 200]);
  expect(await stuckNodesAt(cluster, leader)).toEqual([]);
});

it("a leader that cannot be replaced is the only one named for the writes that are stuck", async () => {
  const cluster = await SteppedCluster.start();
  const [leader, follower, other] = await cluster.byRole();
  cluster.cut(other);
  cluster.cut(leader, "narrow");
  await Promise.all([publishLarge(cluster, leader), publishLarge(cluster, follower)]);
  await cluster.pass(7_000);
  expect(await readiness(cluster, [leader, follower])).toEqual([503, 503]);
  expect(await stuckNodesAt(cluster, follower)).toEqual([leader.node.nodeId]);
});

it("an edge whose large writes do not reach the leader is named and not ready", async () => {
  const cluster = await SteppedCluster.start();
  const edge = await cluster.edge();
  const { edges, leaderId } = await cluster.status();
  const member = cluster.members[Number(edges[0]!.member) - 1]!;
  if (member.node.nodeId === leaderId) {
    const request = { method: "POST", body: "{}", headers: { "content-type": "application/json" } };
    await cluster.during(fetch(`${member.url}/cluster/leader`, request));
  }
  cluster.cut(member, "narrow");
  await publishLarge(cluster, edge);
  await cluster.pass(7_000);
  expect(await readiness(cluster, [edge])).toEqual([503]);
  expect(await stuckNodesAt(cluster, member)).toEqual([edge.node.nodeId]);
  cluster.heal();
  await cluster.pass(10_000);
  expect(await readiness(cluster, [edge])).toEqual([200]);
});
