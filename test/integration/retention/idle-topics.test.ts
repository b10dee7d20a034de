/** Tests on real nodes that topics which are used once never fill `--max-topics`, and that their eviction is reported. */
import { expect, it } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { autoClose } from "../../support/cleanup.ts";
import { publishMessage } from "../../support/http-calls.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { overviewAt, payloadsOf, putRule } from "./support.ts";

const LIMIT = { topicsMax: 100 };

/** Sends three messages to each of the numbered topics, all at once. Rejects if one is refused. */
async function flood({ mqttPort }: TestNode, from: number, to: number): Promise<void> {
  const client = await connectMqttJs(mqttPort);
  const topics = Array.from({ length: to - from }, (_, n) => `jobs/${from + n}/progress`);
  await Promise.all(
    topics.flatMap((topic) => ["0", "50", "100"].map((it) => client.publishAsync(topic, it, { qos: 1 }))),
  );
}

it("a node accepts ten times its limit, reports the evictions, and tells a resuming subscriber", async () => {
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, text: string) => void warnings.push(text) };
  const first = await autoClose(startTestNode(LIMIT, logger));
  await putRule(first.url, "jobs/5/#", { age: "1d" });
  const id = await publishMessage(first.url, "meters/gas", "17");
  await flood(first, 0, 500);

  expect(warnings.filter((text) => text.startsWith("idle topics were removed"))).not.toEqual([]);
  const { problems } = await overviewAt(first.url);
  expect(problems).toContainEqual(expect.objectContaining({ kind: "removed_early", severity: "warning" }));
  expect(problems.filter(({ severity }) => severity === "critical")).toEqual([]);
  const metrics = await (await fetch(`${first.url}/metrics`)).text();
  expect(metrics).toContain("\njangada_topics_evicted_total 401\n");
  expect(metrics).toContain('\njangada_retention_early_messages_total{retention="node"} 1203\n');

  await first.stop();
  const node = await autoClose(startTestNode({ ...LIMIT, dataDir: first.dataDir }));
  await flood(node, 500, 1_000);
  expect(await payloadsOf(node.url, "meters/gas")).toEqual(["17"]);
  expect(await payloadsOf(node.url, "jobs/5/progress")).toEqual(["0", "50", "100"]);
  const stream = await autoClose(
    StreamClient.open(`${node.url}/stream?topic=jobs/7/progress`, { "last-event-id": id }),
  );
  expect((await stream.count(1)).events[0]?.event).toBe("gap");
});

it("an edge makes room for its own publishers", async () => {
  const member = await autoClose(startTestNode(LIMIT));
  await putRule(member.url, "other/#", { age: "1d" });
  await publishMessage(member.url, "meters/gas", "17");
  await flood(member, 0, 99);
  const edge = await autoClose(startTestNode({ ...LIMIT, edgeOf: [member.url] }));
  await flood(edge, 99, 500);
  expect(await payloadsOf(member.url, "jobs/0/progress")).toEqual([]);
  expect(await payloadsOf(member.url, "meters/gas")).toEqual(["17"]);
});
