/** Tests that a presence works after an upgrade, and ends when its node restarts. */

import type { Cluster } from "../../lib/cluster.ts";
import { eventsOf, openTab } from "../../lib/presence.ts";
import { untilEqual } from "../harness/campaign.ts";
import type { Feature } from "./feature.ts";

const TOPIC = "online/upgraded";

export async function presence(cluster: Cluster): Promise<Feature> {
  const expectEvents = (events: string): Promise<void> =>
    untilEqual(TOPIC, async () => eventsOf((await cluster.leader()).http, TOPIC), events);
  return {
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
