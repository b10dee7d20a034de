/** Alarms after a restore: a raised one is not raised again, and the time without a cluster does not count as a silence. */
import { strict as assert } from "node:assert";
import { askJson, publishBatch, recordsOf, withJson } from "../../lib/ask-cluster.js";
import type { Cluster } from "../../lib/cluster.js";
import { untilEqual } from "../harness/campaign.js";
import { PREFIX } from "./transactions.js";

const [FRIDGE, SENSOR] = [`${PREFIX}fridge`, `${PREFIX}sensor`];
const SILENT_MS = 5_000;

/** Takes the restored cluster, and the dates between which there was none. */
type Check = (restored: Cluster, downFromMs: number, downToMs: number) => Promise<void>;

/** Called just before the backup. */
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
    // A backup that was slow to begin has the alarm already.
    const heardMs = raisedMs - sentMs - (raisedMs > downFromMs ? downToMs - downFromMs : 0);
    assert(heardMs >= SILENT_MS, `${quiet} was raised after ${heardMs} ms in which a cluster ran`);
  };
}
