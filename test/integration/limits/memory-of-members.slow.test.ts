/** Fills the small heaps of three real members until they refuse data, and tests them in that state. */
import { expect, it, onTestFinished } from "vitest";
import { connectTo, Fleet, PREFIX, QUOTA_EXCEEDED, reasonOf } from "../../../load/campaigns/harness/fleet.ts";
import { drainBackup } from "../../../load/campaigns/harness/probes.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { askOnce } from "../../../load/lib/http-client.ts";
import { LoopbackTestbed, type Place } from "../../../load/lib/testbed.ts";
import { testDirectory } from "../../support/cleanup.ts";

const HEAP_MIB = 96;
/** These flags compact the log early, so that snapshots are taken while memory is full, and a member that was down needs one. */
const SHORT_LOG = ["--snapshot-log-bytes", "34MiB", "--log-segment-bytes", "17MiB"];
/** Three times the size at which the log is compacted. */
const BULK_MIB = 100;
const PERSISTENT = { clientId: "persistent", clean: false, properties: { sessionExpiryInterval: 3_600 } };
const SLOWLY = { timeout: 60_000, interval: 200 };

function withHeap(place: Place, mib: number): Place {
  return { ...place, launcher: ["env", `NODE_OPTIONS=--max-old-space-size=${mib}`] };
}

/** The first member has twice the heap of the others, and must still refuse data when they are full. */
class SmallHeaps extends LoopbackTestbed {
  override async place(id: number): Promise<Place> {
    return withHeap(await super.place(id), id === 1 ? 2 * HEAP_MIB : HEAP_MIB);
  }
}

const post = (node: ClusterNode, topic: string, body = "x") =>
  askOnce(node.http, "POST", `/topic/messages?topic=${topic}`, body);

/** Checks that a member has every acknowledged value, and refuses only what would take more memory. */
async function expectFull(node: ClusterNode, fleet: Fleet): Promise<void> {
  expect(await fleet.check(node)).toEqual([]);
  const overview = async () => (await askOnce(node.http, "GET", "/overview")).body;
  await expect.poll(overview, SLOWLY).toContain('"memory_full"');
  expect(await post(node, "new")).toMatchObject({
    status: 507,
    body: expect.stringContaining('"memory_full"'),
  });
  expect((await post(node, `${PREFIX}0/state`)).status).toBe(201);
  const newSession = connectTo(node, { ...PERSISTENT, clientId: "new" }).then((client) => client.endAsync());
  expect(await reasonOf(newSession)).toBe(QUOTA_EXCEEDED);
  await (await connectTo(node, PERSISTENT)).endAsync();
}

it("members with full memory lose nothing through a snapshot, a backup and a kill", {
  timeout: 600_000,
}, async () => {
  const testbed = new SmallHeaps(testDirectory("memory"));
  const cluster = await Cluster.start({ size: 3, testbed, flags: SHORT_LOG });
  onTestFinished(() => cluster.close());
  const [large, small] = [cluster.node(1), cluster.node(3)];
  const fleet = new Fleet(32);
  await (await connectTo(large, PERSISTENT)).endAsync();

  // The member leaves when it is nearly full, so that it still has a large state when it installs a snapshot.
  await fleet.grow(large, () => fleet.acknowledged.size >= 1_000);
  const bytesEach =
    (await large.metric('jangada_memory_used_bytes{holder="state"}')) / fleet.acknowledged.size;
  const devices = (0.9 * (await small.metric("jangada_memory_limit_bytes"))) / bytesEach;
  await fleet.grow(large, () => fleet.acknowledged.size >= devices);
  await small.kill();
  await fleet.grow(large);
  await fleet.renew(large, 2);
  for (let sent = 0; sent < BULK_MIB; sent += 1)
    expect((await post(large, `${PREFIX}0/state`, "x".repeat(2 ** 20))).status).toBe(201);
  await expect.poll(() => large.metric("jangada_snapshots_total"), SLOWLY).toBeGreaterThan(1);
  await small.start();
  expect(await cluster.waitUntilEqual(SLOWLY.timeout)).toBeNull();
  expect(await small.metric("jangada_snapshots_installed_total")).toBeGreaterThan(0);
  await drainBackup(small.http);
  for (const node of cluster.nodes) await expectFull(node, fleet);

  await fleet.renew(small, 3);
  await cluster.close();
  const tooSmall = await new ClusterNode(small.id, withHeap(small.place, HEAP_MIB / 2), []).spawn();
  expect([await tooSmall.exited, tooSmall.tail]).toEqual([1, expect.stringContaining('"memory_too_small"')]);
  await Promise.all(cluster.nodes.map((node) => node.start()));
  for (const node of cluster.nodes) await expectFull(node, fleet);

  await askOnce(small.http, "DELETE", `/topics?prefix=${PREFIX}1`);
  for (const node of cluster.nodes)
    await expect.poll(async () => (await post(node, `new-${node.id}`)).status).toBe(201);
});
