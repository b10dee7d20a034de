/** Schedules on a node whose wall clock is set back. */

import { delay } from "../../../lib/support.ts";
import { WallClocks } from "../../../lib/wall-clocks.ts";
import { until } from "../../harness/campaign.ts";
import { stored, storedSoon } from "../counting.ts";
import { type Program, type Stage, TIMEOUT_MS } from "../stage.ts";
import { bad, type Count, good } from "../verdict.ts";

export const SCHEDULES: Readonly<Record<string, Program>> = {
  "wildcard-schedule": wildcardSchedule,
  "daily-schedule": dailySchedule,
};

const HOUR_MS = 3_600_000;
/** The time that a node is given to notice that its clock was set. */
const NOTICE_MS = 4_000;

/** A machine boots two hours ahead, and its clock is corrected while frequent schedules run. */
async function wildcardSchedule(stage: Stage): Promise<Count[]> {
  const clocks = new WallClocks(stage.directory);
  clocks.set(2 * HOUR_MS);
  const client = stage.client((await stage.node({ nodeArgs: clocks.nodeArgs })).http);
  await client.publish("cron", "poll", { key: "poll", cron: "* * * * * *" });
  await client.publish("every", "poll", { key: "poll", every: "1s" });
  await until("the schedules run", async () => (await stored(client, "cron")) >= 2);
  clocks.set(0);
  await delay(NOTICE_MS);
  const nextRuns = async (topic: string): Promise<Count> => {
    const before = await stored(client, topic);
    return good(`runs with ${topic}, of 3`, (await storedSoon(client, topic, before + 3)) - before);
  };
  return Promise.all(["cron", "every"].map(nextRuns));
}

/** A daily job has just run, and the clock is set back to before its time. */
async function dailySchedule(stage: Stage): Promise<Count[]> {
  const clocks = new WallClocks(stage.directory);
  const client = stage.client((await stage.node({ nodeArgs: clocks.nodeArgs })).http);
  const due = new Date(Date.now() + HOUR_MS);
  due.setUTCSeconds(0, 0);
  await client.publish("valve", "open", {
    key: "daily",
    cron: `${due.getUTCMinutes()} ${due.getUTCHours()} * * *`,
  });
  clocks.set(due.getTime() + 60_000 - Date.now());
  await until("the job has run", async () => (await stored(client, "valve")) > 0);
  clocks.set(due.getTime() - NOTICE_MS - Date.now());
  await delay(NOTICE_MS + TIMEOUT_MS);
  return [bad("repeated runs", (await stored(client, "valve")) - 1)];
}
