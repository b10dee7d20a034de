/** Writes what a campaign observes to `timeline.log`, beside the nodes' logs. */

import { appendFileSync } from "node:fs";
import { join } from "node:path";
import type { Log } from "../harness/campaign.ts";

/** Returns a function that appends a line with the wall-clock time, by which it can be compared with the nodes' logs. */
export function timelineIn(directory: string): Log {
  return (line) => appendFileSync(join(directory, "timeline.log"), `${new Date().toISOString()} ${line}\n`);
}
