/** Writes an archive once, and lets every member compress it. It then reads the archive repeatedly: by topic, by filter and by time. */

import { type HistoryRecord, metricOf } from "../../../lib/http-client.ts";
import { until } from "../../harness/campaign.ts";
import type { Feature, Stage } from "../stage.ts";

const DEVICES = 20;
const READINGS = 3;
/** Filler messages that together exceed a segment, so that the archive's segment is closed and compressed even in a short run. */
const BALLAST = { messages: 36, bytes: 512 * 1024 };

export async function begin(stage: Stage): Promise<Feature> {
  await stage.manage("PUT", "/retention?filter=packing/archive/%23", { age: "forever", bytes: "1MiB" });
  const count = DEVICES * READINGS;
  for (let number = 0; number < count; number++)
    await stage.publish(`packing/archive/${number % DEVICES}`, String(number));
  const read = async (query: string): Promise<HistoryRecord[]> =>
    (await stage.ask<{ messages: HistoryRecord[] }>(["GET", `/messages?${query}`])).messages;
  // Wait for all nodes first, because a history read does not wait for a lagging node to catch up.
  await stage.untilAllApplied();
  const archive = await read(`topic=packing/archive/%23&last=${count}`);
  if (archive.length !== count) throw new Error(`the archive has ${archive.length} of ${count} messages`);
  for (let number = 0; number < BALLAST.messages; number++)
    await stage.ask(["POST", "/topic/messages?topic=packing/ballast", "x".repeat(BALLAST.bytes)]);
  const work = { "reads of the archive": 0 };
  stage.repeat(500, async (number) => {
    const { topic, timestamp } = archive[(number >> 1) % count] as HistoryRecord;
    const [query, expected] =
      number % 2 === 0
        ? [`topic=${topic}&last=${count}`, archive.filter((it) => it.topic === topic)]
        : [`topic=packing/archive/%23&since=${timestamp}`, archive.filter((it) => it.timestamp >= timestamp)];
    const found = JSON.stringify(await read(query));
    if (found !== JSON.stringify(expected)) stage.report("wrong_answer", `${query} gives ${found}`);
    work["reads of the archive"] += 1;
  });
  return {
    work: () => work,
    async check() {
      for (const { id, http } of stage.site.cluster.nodes)
        await until(
          `node ${id} has packed messages`,
          async () => (await metricOf(http, "jangada_store_packed_bytes").catch(() => 0)) > 0,
        );
    },
  };
}
