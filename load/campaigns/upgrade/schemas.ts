/** Tests a feature that the last release lacks. Its commands would stop an older process, so they must be refused until the upgrade is complete. */
import { strict as assert } from "node:assert";
import type { Cluster } from "../../lib/cluster.ts";
import { until } from "../harness/campaign.ts";
import { askAt } from "../harness/probes.ts";
import { isSuccess } from "../harness/publishers.ts";
import { type Feature, putting } from "./feature.ts";

const SET_SCHEMA = putting("/schemas?filter=typed/%23", { type: "number" });

export async function schemas(cluster: Cluster): Promise<Feature> {
  return {
    async midway(node) {
      const { status, body } = await askAt(node)(SET_SCHEMA);
      const told = `a schema got ${status} ${body} at node ${node.id}, though an older process is left`;
      assert(status === 503 && body.includes('"upgrade_pending"'), told);
    },
    use: () =>
      until("a schema is accepted", async () => isSuccess(await askAt(await cluster.follower())(SET_SCHEMA))),
    async check() {
      for (const node of [...cluster.nodes, ...cluster.edges]) {
        const isStored = async (payload: string): Promise<boolean> =>
          isSuccess(await askAt(node)(["POST", "/topic/messages?topic=typed/a", payload]));
        assert.deepEqual([await isStored("1"), await isStored("true")], [true, false]);
      }
      return "a schema was refused during the upgrade, and is in force after it";
    },
  };
}
