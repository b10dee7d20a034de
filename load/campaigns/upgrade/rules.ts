/** Tests retention rules during an upgrade. A rule is refused while an older process runs. Afterwards it must also cover old messages. */

import { strict as assert } from "node:assert";
import type { Cluster } from "../../lib/cluster.js";
import { askOnce } from "../../lib/http-client.js";
import { payloadsOf } from "../../lib/presence.js";
import { until, untilEqual } from "../harness/campaign.js";
import { askAt } from "../harness/probes.js";
import { isSuccess } from "../harness/publishers.js";
import { expectPending, type Feature, lacks, putting } from "./feature.js";

const MESSAGES = "/topic/messages?topic=ruled/a";
/** The request that sets the rule. Its size limit is so small that the two messages that it keeps already exceed it. */
const SET_RULE = putting("/retention?filter=ruled/%23", { last: 2, bytes: 1, whenFull: "refuse" });

export async function retentionRules(cluster: Cluster): Promise<Feature> {
  const isNew = await lacks(cluster, "GET", "/retention");
  for (const payload of "abcde")
    await askAt(cluster.node(1))(["POST", "/topics/ruled%2Fa/messages", payload]);
  return {
    midway: (node) => expectPending(node, isNew ? [SET_RULE] : []),
    use: () =>
      until("a rule is taken", async () => isSuccess(await askAt(await cluster.follower())(SET_RULE))),
    async check() {
      for (const { id, http } of [...cluster.nodes, ...cluster.edges]) {
        await untilEqual(`the last 2 at node ${id}`, () => payloadsOf(http, "ruled/a"), ["d", "e"]);
        assert.match((await askOnce(http, "POST", MESSAGES, "f")).body, /"retention_full"/);
      }
      return "a retention rule is in force for the messages of the older build";
    },
  };
}
