/** Tests that a cluster of real processes evicts idle topics for publishers on followers and workers, also after a leader change. */
import { expect, it, onTestFinished } from "vitest";
import { Cluster } from "../../../load/lib/cluster.ts";
import type { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { eventually } from "../../support/eventually.ts";
import { publishMessage, urlOf } from "../../support/http-calls.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { payloadsOf, putRule } from "./support.ts";

const CLIENTS = 4;
const WINDOW = 500;

it.each([
  ["--max-topics", { flags: ["--max-topics", "500", "--workers", "1"] }, 2_000],
  ["the memory limit", { nodeArgs: ["--max-old-space-size=80"] }, 12_000],
])(
  "publishers on all members exceed %s, and none is refused",
  { timeout: 300_000 },
  async (_, options, count) => {
    const directory = temporaryDirectory("idle");
    const cluster = await Cluster.start({ size: 3, testbed: new LoopbackTestbed(directory), ...options });
    onTestFinished(() => cluster.close().then(() => removeDirectory(directory)));
    let next = 0;
    const flood = async (nodes: readonly ClusterNode[]): Promise<void> => {
      const end = next + count;
      const senders = Array.from({ length: CLIENTS }, async (_, at) => {
        const client = await connectMqttJs(nodes[at % nodes.length]!.mqtt.port);
        const send = async (): Promise<void> => {
          while (next < end) await client.publishAsync(`jobs/${next++}/progress`, "100", { qos: 1 });
        };
        await Promise.all(Array.from({ length: WINDOW }, send));
      });
      await Promise.all(senders);
    };
    const leader = await cluster.leader();
    await putRule(urlOf(leader), "audit/#", { age: "1d" });
    await publishMessage(urlOf(leader), "meters/gas", "17");
    await flood(cluster.nodes);

    await leader.kill();
    for (const node of cluster.running) await eventually(() => publishMessage(urlOf(node), "audit/1", "x"));
    await flood(cluster.running);
    for (const node of cluster.running) {
      expect(await payloadsOf(urlOf(node), "meters/gas")).toEqual(["17"]);
      expect(await payloadsOf(urlOf(node), "jobs/0/progress")).toEqual([]);
    }
  },
);
