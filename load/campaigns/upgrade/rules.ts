/** Tests that a retention rule of the older build stays in force. */

import { strict as assert } from "node:assert";
import type { Cluster } from "../../lib/cluster.ts";
import { askOnce } from "../../lib/http-client.ts";
import { payloadsOf } from "../../lib/presence.ts";
import { bodyOf } from "../../lib/retained-api.ts";
import { untilEqual } from "../harness/campaign.ts";
import { askAt } from "../harness/probes.ts";
import { type Feature, putting } from "./feature.ts";

const MESSAGES = "/topic/messages?topic=ruled/a";
/** The request that sets the rule. Its size limit is so small that the two messages that it keeps already exceed it. */
const SET_RULE = putting("/retention?filter=ruled/%23", { last: 2, bytes: 1, whenFull: "refuse" });

export async function retentionRules(cluster: Cluster): Promise<Feature> {
  for (const payload of "abcde")
    await askAt(cluster.node(1))(["POST", "/topics/ruled%2Fa/messages", payload]);
  bodyOf(await askAt(cluster.node(1))(SET_RULE), 200);
  return {
    async check() {
      for (const { id, http } of [...cluster.nodes, ...cluster.edges]) {
        await untilEqual(`the last 2 at node ${id}`, () => payloadsOf(http, "ruled/a"), ["d", "e"]);
        assert.match((await askOnce(http, "POST", MESSAGES, "f")).body, /"retention_full"/);
      }
      return "a retention rule of the older build is in force";
    },
  };
}
