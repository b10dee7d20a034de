/**
 * Checks that dates stay correct while one member's clock is wrong. At the end, all members boot with wrong clocks,
 * which must not affect stored or delayed messages.
 */

import type { HistoryRecord } from "../../../lib/http-client.ts";
import { until } from "../../harness/campaign.ts";
import type { Feature, Stage } from "../stage.ts";
import { expectWaited } from "../timetable.ts";

const DAY_MS = 86_400_000;
const READINGS = 200;
/** How far a timestamp may be off. This covers the clock error that a node corrects only gradually, plus a margin. */
const SLACK_MS = 3_000;
const DELAY_SECONDS = 25;
/** How long the clocks stay wrong. This is longer than the interval between two retention rounds. */
const WRONG_MS = 15_000;

export async function begin(stage: Stage): Promise<Feature> {
  const { cluster, clocks } = stage.site;
  await stage.manage("PUT", "/retention?filter=clocks/archive", { age: "30d", bytes: "1MiB" });
  for (let number = 0; number < READINGS; number++) await stage.publish("clocks/archive", String(number));
  const read = async (topic: string, node = stage.anyNode()): Promise<HistoryRecord[]> => {
    const path = `/messages?topic=${topic}&since=1d&limit=${READINGS}`;
    return (await stage.ask<{ messages: HistoryRecord[] }>(["GET", path], () => stage.http(node))).messages;
  };
  await stage.untilAllApplied();
  const archive = JSON.stringify(await read("clocks/archive"));
  const isDateOff = async (wrongMs: number): Promise<boolean> => {
    const sentMs = Date.now();
    const { timestamp } = await stage.ask<{ timestamp: number }>([
      "POST",
      "/topic/messages?topic=clocks/now",
      "x",
    ]);
    return timestamp - wrongMs < sentMs - SLACK_MS || timestamp - wrongMs > Date.now() + SLACK_MS;
  };
  const work = { "dates that were right": 0 };
  stage.repeat(500, async () => {
    if (await isDateOff(0)) stage.report("wrong_answer", "a message has a wrong date");
    else work["dates that were right"] += 1;
  });
  const datesFollow = (wrongMs: number): Promise<void> =>
    until(`the dates are wrong by ${wrongMs} ms`, async () => !(await isDateOff(wrongMs)));
  const boot = async (wrongMs: number): Promise<void> => {
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    clocks.set(wrongMs);
    await Promise.all(cluster.nodes.map((node) => node.start()));
    await datesFollow(wrongMs);
  };
  return {
    work: () => work,
    async close() {
      for (const wrongMs of [-7 * DAY_MS, 365 * DAY_MS]) {
        await boot(wrongMs);
        const [topic, sinceMs] = [`clocks/alarm${wrongMs}`, performance.now()];
        await stage.publish(topic, "due", `?delay=${DELAY_SECONDS}`);
        await until("retention has had its rounds", () => performance.now() > sinceMs + WRONG_MS);
        if (wrongMs > 0) await boot(0);
        else clocks.set(0);
        await until("a delay ends", async () => (await read(topic)).length > 0);
        expectWaited(stage.report, "a delay ended across a correction", sinceMs, 1_000 * DELAY_SECONDS);
        await datesFollow(0);
        await stage.untilAllApplied();
        for (const node of [...cluster.nodes, stage.site.edge])
          if (JSON.stringify(await read("clocks/archive", node)) !== archive)
            stage.report(
              "missing",
              `node ${node.id} has another history after a boot wrong by ${wrongMs} ms`,
            );
      }
    },
  };
}
