/** Registers two schedules repeatedly at any node. They must keep their times, never fire twice, and stop when they are cancelled. */

import { type HistoryRecord, topicPath } from "../../../lib/http-client.ts";
import { delay } from "../../../lib/support.ts";
import { until } from "../../harness/campaign.ts";
import { counterIn, type Feature, type Stage } from "../stage.ts";

const PERIOD_MS = 2_000;
const RULES = {
  every: `every=${PERIOD_MS}ms`,
  cron: `cron=*/${PERIOD_MS / 1_000}+*+*+*+*+*&zone=Asia/Kolkata`,
};

export async function begin(stage: Stage): Promise<Feature> {
  const work: Record<string, number> = {};
  const checks = [await keep(stage, "every", work), await keep(stage, "cron", work)];
  return {
    work: () => ({ ...work }),
    check: async () => void (await Promise.all(checks.map((check) => check()))),
  };
}

/** Keeps one schedule registered, and returns a function that makes the final check. */
async function keep(
  stage: Stage,
  kind: keyof typeof RULES,
  work: Record<string, number>,
): Promise<() => Promise<void>> {
  const { report } = stage;
  const topic = `schedules/${kind}`;
  const register = async (): Promise<number> =>
    (await stage.ask<{ due: number }>(["POST", `${topicPath(topic)}/messages?key=k&${RULES[kind]}`, "tick"]))
      .due;
  const firstMs = await register();
  const count = counterIn(work, `occurrences of ${kind}`);
  let lastSlot = -1;
  let isCancelled = false;
  const take = ({ payload, timestamp }: HistoryRecord): void => {
    if (isCancelled) report("phantom", `${topic} came after it was cancelled`);
    isCancelled ||= payload === "cancelled";
    // An earlier attempt whose response was lost may already have started the schedule.
    if (isCancelled || Number(timestamp) < firstMs) return;
    const slot = Math.floor((Number(timestamp) - firstMs) / PERIOD_MS);
    if (slot <= lastSlot) report("doubled", `${topic} came twice in period ${slot}`);
    lastSlot = slot;
    count();
  };
  await stage.follow(topic, (_payload, _topic, record) => take(record));
  stage.repeat(700, async () => {
    const offMs = ((await register()) - firstMs) % PERIOD_MS;
    if (offMs !== 0) report("wrong_answer", `${topic} has drifted by ${offMs} ms`);
  });
  return async () => {
    await stage.remove(`/delayed?topic=${topic}&key=k`);
    await stage.publish(topic, "cancelled");
    await until("the last message of a schedule's topic has come", () => isCancelled);
    await delay(2 * PERIOD_MS);
  };
}
