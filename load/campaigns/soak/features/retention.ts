/**
 * Tests retention rules on a store that is at its limit from the start, and has to stay there. There are three
 * kinds of topic. Audit topics repeatedly reach their size limit, and must lose nothing. Position topics must keep
 * their last few messages. Telemetry topics must stay within their size limit.
 */

import { randomBytes } from "node:crypto";
import { join } from "node:path";
import type { ClusterNode } from "../../../lib/cluster-node.ts";
import { bytesUnder } from "../../../lib/disk-use.ts";
import type { HistoryRecord } from "../../../lib/http-client.ts";
import { letters, noise } from "../../../lib/noise.ts";
import { inParallel } from "../../../lib/support.ts";
import { until, untilEqual } from "../../harness/campaign.ts";
import { LASTING_NODE, RETENTION_MIB, SEGMENT_MIB } from "../site.ts";
import { type Feature, jsonOf, type Request, type Stage } from "../stage.ts";

const LAST = 10;
const NOISE_BYTES = 3_000;
const BUDGET_BYTES = 128 * 1024;
/** The fewest and most messages that fit into a rule's size limit. On disk, a message takes 1 to 1.5 times the size of its random data. */
const FIT = {
  min: Math.floor(BUDGET_BYTES / (1.5 * NOISE_BYTES)),
  max: Math.ceil(BUDGET_BYTES / NOISE_BYTES) + 2,
};
/** An audit topic that is written only once. Its message soon becomes so old that only the rule keeps it from being evicted. */
const FIRST = "retention/audit/first";
const POSITION = "retention/1/position";
const TELEMETRY = "retention/1/telemetry";

const MIB = 1024 * 1024;
/** The total size limit of all features' retention rules, which is in addition to the node's limit. */
const BUDGETS_MIB = 4;
/** The space that may remain in use after a removal, because a node does not close its active segment to free less than 4 MiB. */
const LEFT_MIB_MAX = 5;
/** These messages exceed the node's limit even when they are compressed. */
const FILL = { batches: 88, messages: 64, bytes: 16 * 1024 } as const;
const RULES = {
  "retention/audit/#": { age: "forever", bytes: BUDGET_BYTES, whenFull: "refuse" },
  "retention/+/position": { last: LAST },
  "retention/+/telemetry": { bytes: BUDGET_BYTES },
};

function publishOf(topic: string, number: number): Request {
  const headers = { "content-type": "text/plain", "idempotency-key": String(number) };
  return [
    "POST",
    `/topic/messages?topic=${topic}`,
    `${number} ${randomBytes(NOISE_BYTES).toString("base64")}`,
    headers,
  ];
}

/** Checks that at least the newest `least` of the `count` stored messages are kept, and returns how many are kept. */
async function expectKept(
  stage: Stage,
  topic: string,
  count: number,
  least: number,
  node?: ClusterNode,
): Promise<number> {
  const request: Request = ["GET", `/topic/messages?topic=${topic}&last=200`];
  let kept: number[] = [];
  // Poll, because a history read does not wait for a lagging node to catch up.
  await until(`${topic} has its newest message`, async () => {
    const { messages } = await stage.ask<{ messages: HistoryRecord[] }>(request, () => stage.http(node));
    kept = messages.map(({ payload = "" }) => Number.parseInt(payload, 10));
    return kept.length === 0 || kept.includes(count - 1);
  });
  if (kept.length < Math.min(count, least) || kept.some((number, at) => number !== count - kept.length + at))
    stage.report("missing", `${topic} has [${kept}] of ${count} messages`);
  return kept.length;
}

/** Fills the store, and checks throughout the run that retention holds it near its limit. */
async function keepStoreFull(stage: Stage): Promise<void> {
  const batch = Array.from({ length: FILL.messages }, () => `"${letters(FILL.bytes)}"`);
  await inParallel(FILL.batches, 2, () => stage.publishAll("retention/filling", batch));
  const distance = async (): Promise<string> => {
    const mib = (await stage.site.cluster.node(LASTING_NODE).metric("jangada_store_bytes")) / MIB;
    // Compression and removal each free up to one segment.
    return Math.abs(mib - RETENTION_MIB) <= 2 * SEGMENT_MIB ? "near its limit" : `${Math.round(mib)} MiB`;
  };
  stage.repeat(5_000, () => untilEqual("the size of the store", distance, "near its limit"));
}

export async function begin(stage: Stage): Promise<Feature> {
  for (const [filter, limits] of Object.entries(RULES))
    await stage.manage("PUT", `/retention?filter=${encodeURIComponent(filter)}`, limits);
  await stage.ask(publishOf(FIRST, 0));
  await keepStoreFull(stage);
  const work = { "audit entries": 0, readings: 0 };
  let [volume, entries] = [0, 0];
  // Resend a refused entry unchanged, because an earlier attempt that timed out may still be stored under the same idempotency key.
  let refused: Request | null = null;
  stage.repeat(200, async () => {
    const topic = `retention/audit/${volume}`;
    const request = refused ?? publishOf(topic, entries);
    refused = null;
    const answer = await stage.insist(request);
    if (!answer.body.includes("retention_full")) {
      jsonOf(request, answer);
      entries += 1;
      work["audit entries"] += 1;
      if (entries > FIT.max)
        stage.report("wrong_answer", `${topic} took ${entries} entries, beyond its budget`);
    } else if (entries > 0) {
      await expectKept(stage, topic, entries, entries);
      await expectKept(stage, FIRST, 1, 1);
      await stage.remove(`/topics/${encodeURIComponent(topic)}`);
      [volume, entries] = [volume + 1, 0];
    } else refused = request;
  });
  const fleet = [
    [POSITION, LAST, LAST],
    [TELEMETRY, FIT.min, FIT.max],
  ] as const;
  stage.repeat(400, async (number) => {
    for (const [topic, least] of fleet) {
      await stage.ask(publishOf(topic, number));
      if (number % 10 === 0) await expectKept(stage, topic, number + 1, least);
    }
    work.readings += 1;
  });
  return {
    work: () => work,
    figures: () => ({ "full budgets": volume }),
    close: () => floodBesideOwnRetention(stage),
    async check() {
      for (const node of stage.site.cluster.nodes) {
        await expectKept(stage, FIRST, 1, 1, node);
        for (const [topic, least, most] of fleet)
          await until(
            `node ${node.id} has trimmed ${topic}`,
            async () => (await expectKept(stage, topic, work.readings, least, node)) <= most,
          );
      }
    },
  };
}

/**
 * Publishes twice the node's retention limit to one topic. A second topic shares the same segment files, and has its
 * own retention setting. The second topic must lose nothing, and the first topic's disk space must still be freed.
 */
async function floodBesideOwnRetention(stage: Stage): Promise<void> {
  const { nodes } = stage.site.cluster;
  const [own, flood, count] = ["retention/own", "retention/flood", 2 * RETENTION_MIB];
  const mibIn = (...folders: string[]): number =>
    Math.max(
      ...nodes.map(({ place }) => {
        const seen = new Set<number>();
        return (
          folders.reduce((sum, name) => sum + bytesUnder(join(place.dataDir, "groups/0", name), seen), 0) /
          MIB
        );
      }),
    );
  const mibBefore = mibIn("messages", "snapshots");
  await stage.manage("POST", "/topics", { name: own, retention: { ageMs: 30 * 86_400_000 } });
  for (let number = 0; number < count; number++) {
    await stage.publish(own, String(number));
    await stage.ask(["POST", `/topic/messages?topic=${flood}`, noise(MIB)]);
    if (number === Math.floor(0.8 * count)) await stage.killLeader();
  }
  await until("the members are within their limit", () => mibIn("messages") <= RETENTION_MIB + BUDGETS_MIB);
  await stage.remove(`/topics/${encodeURIComponent(flood)}`);
  await until("the flood's space is free", () => mibIn("messages", "snapshots") <= mibBefore + LEFT_MIB_MAX);
  await stage.killLeader();
  for (const node of nodes) await expectKept(stage, own, count, count, node);
}
