/** Tests that a schema of the older build stays in force at every node, during the upgrade and after it. */
import { strict as assert } from "node:assert";
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { until } from "../harness/campaign.ts";
import { askAt } from "../harness/probes.ts";
import { isSuccess } from "../harness/publishers.ts";
import { type Feature, putting } from "./feature.ts";

const SET_SCHEMA = putting("/schemas?filter=typed/%23", { type: "number" });

async function isInForceAt(node: ClusterNode): Promise<boolean> {
  const isStored = async (payload: string): Promise<boolean> =>
    isSuccess(await askAt(node)(["POST", "/topic/messages?topic=typed/a", payload]));
  return (await isStored("1")) && !(await isStored("true"));
}

export async function schemas(cluster: Cluster): Promise<Feature> {
  await until("a schema is accepted", async () =>
    isSuccess(await askAt(await cluster.follower())(SET_SCHEMA)),
  );
  const checkAt = async (node: ClusterNode): Promise<void> =>
    assert(await isInForceAt(node), `node ${node.id} does not apply the schema`);
  return {
    midway: checkAt,
    async check() {
      for (const node of [...cluster.nodes, ...cluster.edges]) await checkAt(node);
      return "a schema of the older build is in force";
    },
  };
}
