/** Tests an MQTT subscription that starts with stored history, on three real nodes and an edge. */
import { expect, it, onTestFinished } from "vitest";
import { ClientStore, StrictClient } from "../../../load/campaigns/harness/strict-client.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import type { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { until } from "../../support/until.ts";

const STORED = 2_000;
const LAST = 1_800;
const LIVE = 100;

/** Connects a client, retrying until the cluster has a leader again. */
async function connect(...asked: Parameters<typeof StrictClient.open>): Promise<StrictClient> {
  let client: StrictClient | undefined;
  await expect.poll(async () => ({ client } = await StrictClient.open(...asked))).toBeDefined();
  return client!;
}

it("a persistent session that replays history gets each QoS 2 message once, even when its edge and the leader are killed", async () => {
  const directory = temporaryDirectory("mqtt-past-test");
  const cluster = await Cluster.start({ size: 3, testbed: new LoopbackTestbed(directory), edges: 1 });
  onTestFinished(() => cluster.close().then(() => removeDirectory(directory)));
  const [leader, follower] = [await cluster.leader(), await cluster.follower()];
  const session = { level: 5, clean: false, kept: true } as const;
  const unsent = new ClientStore();
  const publisher = await connect(follower.mqtt, { ...session, clientId: "writer" }, unsent);
  let published = 0;
  const publish = async (count: number): Promise<void> => {
    for (const end = published + count; published < end; published += 1)
      publisher.publish(`t/${published % 7}`, String(published), 2, published >= STORED - LAST);
    await until(() => unsent.outboundCount === 0);
  };
  await publish(STORED);
  expect(await cluster.waitUntilEqual(60_000)).toBeNull();

  const got: number[] = [];
  const complaints: string[] = [];
  const store = new ClientStore();
  const readAt = async ({ mqtt }: ClusterNode, count: number): Promise<void> => {
    const client: StrictClient = await connect(
      mqtt,
      { ...session, clientId: "reader", receiveMax: 50 },
      store,
      {
        onMessage(payload) {
          if (got.push(Number(payload)) === count) client.stall(true);
        },
        onComplaint: (what) => complaints.push(what),
      },
    );
    onTestFinished(() => client.breakOff());
    expect(await client.subscribe(["t/+"], 2, { "jangada-last": String(LAST) })).toEqual([2]);
    await until(() => got.length >= count);
  };
  for (const node of [cluster.edges[0]!, leader]) {
    await readAt(node, got.length + 500);
    await publish(LIVE / 2);
    await node.kill();
    expect(got.length).toBeLessThan(LAST);
  }
  await readAt(follower, LAST + LIVE);
  expect(got).toEqual(Array.from({ length: LAST + LIVE }, (_, index) => STORED - LAST + index));
  expect(complaints).toEqual([]);
});
