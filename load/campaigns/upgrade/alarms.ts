import { strict as assert } from "node:assert";
import { askJson, withJson } from "../../lib/ask-cluster.ts";
import type { Cluster } from "../../lib/cluster.ts";
import type { HistoryRecord, Request } from "../../lib/http-client.ts";
import { bodyOf } from "../../lib/retained-api.ts";
import { askAt } from "../harness/probes.ts";
import type { Feature } from "./feature.ts";

const RULE = { filter: "fridges/+", when: "t > 8" };
/** The requests that use alarms, by path. */
const SETTINGS = {
  "/alarms/warm": RULE,
  "/consumers/alarms": { filters: ["$alarms/#"], from: "earliest" },
  "/retention?filter=$alarms/%23": { age: "1y" },
};

const reading = (fridge: string, t: number): Request => [
  "POST",
  `/topic/messages?topic=fridges/${fridge}`,
  JSON.stringify({ t }),
];

interface Page {
  readonly messages: readonly HistoryRecord[];
}

function changesIn({ messages }: Page): string[] {
  return messages.map(({ topic, payload = "" }) => `${topic} ${JSON.parse(payload).state}`);
}

export async function alarms(cluster: Cluster): Promise<Feature> {
  for (const request of [reading("a", 9), reading("b", 3)])
    bodyOf(await askAt(cluster.node(1))(request), 201);
  for (const [path, json] of Object.entries(SETTINGS)) await askJson(cluster, path, withJson("PUT", json));
  return {
    async use() {
      const { watched, raised } = await askJson<Record<string, number>>(cluster, "/alarms/warm");
      assert.deepEqual({ watched, raised }, { watched: 2, raised: 1 });
    },
    async check() {
      const { nodes, edges } = cluster;
      const ask = askAt(await cluster.follower());
      // Fridge "a" is still too warm here. If a restart had lost the alarm's state, the first reading would raise the alarm again.
      for (const request of [reading("a", 10), reading("a", 3), reading("b", 9)])
        bodyOf(await ask(request), 201);
      const changes = ["a raised", "a cleared", "b raised"].map((change) => `$alarms/warm/fridges/${change}`);
      for (const node of [...nodes, ...edges]) {
        const read = async (route: string): Promise<string[]> =>
          changesIn(bodyOf<Page>(await askAt(node)(["GET", `${route}?topic=$alarms/%23`]), 200));
        // This read comes first, because it waits until the node is up to date.
        assert.deepEqual(await read("/retained"), changes.slice(-1));
        assert.deepEqual(await read("/messages"), changes);
      }
      const jobs = bodyOf<Page>(await ask(["POST", "/consumers/alarms/pull?max=10&wait=10"]), 200);
      assert.deepEqual(changesIn(jobs), changes);
      return "an alarm that the older build raised outlasted the upgrade";
    },
  };
}
