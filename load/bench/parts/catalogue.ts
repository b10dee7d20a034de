/** The benchmarks ("parts") by name, in the order of the results page. */

import { canPin } from "../../lib/children.ts";
import { setDeadline, temporaryIsMemory } from "../../lib/support.ts";
import { renderText } from "../../lib/table.ts";
import { newOverOld, type Row, tableOf } from "../report.ts";
import type { Settings } from "../rounds.ts";
import { cluster } from "./cluster.ts";
import { conditional } from "./conditional.ts";
import { pulling } from "./consumers.ts";
import { deployed } from "./deployed.ts";
import { failover } from "./failover.ts";
import { broadcast, pairs, share, streams } from "./fleet.ts";
import { house } from "./house.ts";
import { http } from "./http.ts";
import { http2, http2Rates } from "./http2.ts";
import { liveApp } from "./live-app.ts";
import { fanout, qos1, qos2 } from "./mqtt.ts";
import { burst, heap, writes } from "./resources.ts";
import { series } from "./series.ts";
import { subscribers } from "./subscribers.ts";

export const PARTS = {
  house,
  subscribers,
  pairs,
  share,
  broadcast,
  "mqtt-fanout": fanout,
  streams,
  http,
  http2,
  "http2-rates": http2Rates,
  "live-app": liveApp,
  "mqtt-qos1": qos1,
  cluster,
  failover,
  deployed,
  conditional,
  "mqtt-qos2": qos2,
  pulling,
  series,
  writes,
  heap,
  burst,
};
export type PartName = keyof typeof PARTS;
export const PART_NAMES = Object.keys(PARTS) as PartName[];

/** These limits determine a benchmark's timeout: the number of measurements in a round, and the setup time of each. */
const MEASUREMENTS_MAX = 50;
const OVERHEAD_SECONDS_MAX = 120;

/** Runs one benchmark and prints its tables. */
export async function runPart(name: PartName, settings: Settings): Promise<Row[]> {
  if (temporaryIsMemory())
    throw new Error(
      "temporary files are in memory here, where fsync costs nothing: set TMPDIR to a directory on a disk",
    );
  const part = PARTS[name];
  const seconds = settings.seconds + settings.given.number("duration", 0) + OVERHEAD_SECONDS_MAX;
  const deadline = setDeadline(settings.rounds * MEASUREMENTS_MAX * seconds * 1000, name);
  console.log(canPin() ? name : `${name} (no taskset or only one core: server and load share all cores)`);
  const rows = await part.run(settings);
  clearTimeout(deadline);
  for (const table of [tableOf(part, rows), newOverOld(part.columns, rows)]) {
    if (table.rows.length > 0) console.log(`\n${renderText(table)}\n`);
  }
  return rows;
}
