/** Tests presence during an upgrade. While an older member runs, no presence command may reach the log, because it would crash that member. */

import { strict as assert } from "node:assert";
import type { Cluster } from "../../lib/cluster.js";
import { eventsOf, openTab } from "../../lib/presence.js";
import { untilEqual } from "../harness/campaign.js";
import { openClient } from "../harness/strict-client.js";
import { expectPending, type Feature, lacks, putting } from "./feature.js";

const EARLY = "online/early";
const TOPIC = "online/upgraded";

export async function presence(cluster: Cluster): Promise<Feature> {
  const isNew = await lacks(cluster, "GET", "/presence/clients");
  const expectEvents = (events: string): Promise<void> =>
    untilEqual(TOPIC, async () => eventsOf((await cluster.leader()).http, TOPIC), events);
  return {
    async midway(node) {
      if (!isNew) return;
      await expectPending(node, [putting("/presence/clients", { enabled: true })]);
      const [tab, client] = await Promise.allSettled([
        openTab(node.http, EARLY, 0),
        openClient(node.mqtt, { clientId: "early", userProperties: { "jangada-presence": EARLY } }),
      ]);
      assert.equal(
        await eventsOf(node.http, EARLY),
        "",
        "a presence is stored, though an older member is left",
      );
      if (tab.status === "fulfilled") tab.value.close();
      if (client.status === "fulfilled") client.value.disconnect();
    },
    async use() {
      await openTab((await cluster.follower()).http, TOPIC, 1);
      await expectEvents("arrives");
    },
    async check() {
      await expectEvents("arrives, ends");
      return "a presence began after the upgrade, and ended with its node's restart";
    },
  };
}
