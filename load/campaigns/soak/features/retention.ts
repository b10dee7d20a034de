/**
 * Retention rules beside the other features' traffic, which overruns the node's limit. An audit fills its budget again and again and
 * loses nothing, positions keep their last few, and telemetry stays within its budget.
 */

import { randomBytes } from "node:crypto";
import { join } from "node:path";
import type { ClusterNode } from "../../../lib/cluster-node.js";
import { bytesUnder } from "../../../lib/disk-use.js";
import type { HistoryRecord } from "../../../lib/http-client.js";
import { noise } from "../../../lib/noise.js";
import { until } from "../../harness/campaign.js";
import { RETENTION_MIB } from "../site.js";
import { type Feature, jsonOf, type Request, type Stage } from "../stage.js";

const LAST = 10;
const NOISE_BYTES = 3_000;
const BUDGET_BYTES = 128 * 1024;
/** As text a message takes a third more than its noise, and no less than its noise when compressed. */
const FIT = {
  min: Math.floor(BUDGET_BYTES / (1.5 * NOISE_BYTES)),
  max: Math.ceil(BUDGET_BYTES / NOISE_BYTES) + 2,
};
/** Written once, and so soon older than all that the node's limit leaves. */
const FIRST = "retention/audit/first";
const POSITION = "retention/1/position";
const TELEMETRY = "retention/1/telemetry";

const MIB = 1024 * 1024;
/** The budgets of all features, which come on top of the node's limit. */
const BUDGETS_MIB = 4;
/** The active segment is not sealed to free less than 4 MiB. */
const LEFT_MIB_MAX = 5;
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

/** Expects at least the newest `least` of the `count` messages that were stored, and returns how many are kept. */
async function expectKept(
  stage: Stage,
  topic: string,
  count: number,
  least: number,
  node?: ClusterNode,
): Promise<number> {
  const request: Request = ["GET", `/topic/messages?topic=${topic}&last=200`];
  let kept: number[] = [];
  // A history does not wait for its node to catch up.
  await until(`${topic} has its newest message`, async () => {
    const { messages } = await stage.ask<{ messages: HistoryRecord[] }>(request, () => stage.http(node));
    kept = messages.map(({ payload = "" }) => Number.parseInt(payload, 10));
    return kept.length === 0 || kept.includes(count - 1);
  });
  if (kept.length < Math.min(count, least) || kept.some((number, at) => number !== count - kept.length + at))
    stage.report("missing", `${topic} has [${kept}] of ${count} messages`);
  return kept.length;
}

export async function begin(stage: Stage): Promise<Feature> {
  for (const [filter, limits] of Object.entries(RULES))
    await stage.manage("PUT", `/retention?filter=${encodeURIComponent(filter)}`, limits);
  await stage.ask(publishOf(FIRST, 0));
  const work = { "audit entries": 0, readings: 0 };
  let [volume, entries] = [0, 0];
  // A refused entry is sent again unchanged: an attempt that timed out may yet be stored under its key, once there is free space.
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

/** A topic with its own retention shares its files with a flood of twice the node's limit. It loses nothing, and the flood's space comes back. */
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
