/** Checks alarms after a restore. A raised alarm must not be raised again, and a sensor must not count as silent during the downtime. */
import { strict as assert } from "node:assert";
import { askJson, publishBatch, recordsOf, withJson } from "../../lib/ask-cluster.ts";
import type { Cluster } from "../../lib/cluster.ts";
import { untilEqual } from "../harness/campaign.ts";
import { PREFIX } from "./transactions.ts";

const [FRIDGE, SENSOR] = [`${PREFIX}fridge`, `${PREFIX}sensor`];
const SILENT_MS = 5_000;

/** Checks the restored cluster. The two dates are the start and the end of the time in which no cluster ran. */
type Check = (restored: Cluster, downFromMs: number, downToMs: number) => Promise<void>;

/** Sets up the alarms, and returns their check. Call this just before the backup. */
export async function beginAlarms(cluster: Cluster): Promise<Check> {
  await askJson(cluster, "/alarms/warm", withJson("PUT", { filter: FRIDGE, when: "> 8" }));
  const sentMs = Date.now();
  for (const topic of [FRIDGE, SENSOR]) await publishBatch(cluster, topic, ["9"]);
  await askJson(cluster, "/alarms/quiet", withJson("PUT", { filter: SENSOR, silent: `${SILENT_MS}ms` }));
  return async (restored, downFromMs, downToMs) => {
    const [warm, quiet] = [`$alarms/warm/${FRIDGE}`, `$alarms/quiet/${SENSOR}`];
    const states = async (topic: string): Promise<string[]> =>
      (await recordsOf(restored, topic)).map(({ payload = "" }) => JSON.parse(payload).state);
    for (const reading of ["10", "3"]) await publishBatch(restored, FRIDGE, [reading]);
    await untilEqual(warm, () => states(warm), ["raised", "cleared"]);
    await untilEqual(quiet, () => states(quiet), ["raised"]);
    const raisedMs = Number((await recordsOf(restored, quiet))[0]?.timestamp);
    // Subtract the downtime only if the alarm came after it. If the backup started slowly, the alarm was raised before.
    const heardMs = raisedMs - sentMs - (raisedMs > downFromMs ? downToMs - downFromMs : 0);
    assert(heardMs >= SILENT_MS, `${quiet} was raised after ${heardMs} ms in which a cluster ran`);
  };
}
