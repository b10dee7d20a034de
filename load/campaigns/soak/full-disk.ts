/**
 * The soak test's last scenario. Delayed messages become due while every disk is full, and the leader is then killed.
 * Each message must be published once when there is free space again. This scenario runs after the main load has
 * stopped, because a full disk refuses writes, and the other checks would report those refusals as failures.
 */

import { rmSync, writeFileSync } from "node:fs";
import { delay } from "../../lib/support.ts";
import { until } from "../harness/campaign.ts";
import { fullDiskFile } from "./site.ts";
import type { Stage } from "./stage.ts";
import { Timetable } from "./timetable.ts";

const TOPIC = "full-disk/due";
const MESSAGES = 20;
const DELAY_MS = 20_000;
const OVERDUE_MS = 3_000;

export async function waitForRoom(stage: Stage): Promise<void> {
  const { cluster, directory } = stage.site;
  const timetable = new Timetable(stage.report);
  await stage.follow(TOPIC, (payload) => timetable.take(payload));
  const firstDueMs = performance.now() + DELAY_MS * stage.throttle.stretch;
  for (let nth = 0; nth < MESSAGES; nth += 1) {
    const delayMs = Math.ceil(Math.max(0, firstDueMs - performance.now()));
    const entry = timetable.add(`due-${nth}`, delayMs);
    await stage.publish(TOPIC, entry.payload, `?delay=${delayMs}ms`);
    entry.fate = "due";
  }
  writeFileSync(fullDiskFile(directory), "");
  for (const node of cluster.nodes)
    await until(`the disk of node ${node.id} is full`, async () => {
      const { status } = await stage.tryAt(stage.http(node), [
        "POST",
        "/topic/messages?topic=full-disk/now",
        "x",
      ]);
      return status === 507;
    });
  const cameBefore = timetable.count;
  await delay(Math.max(0, firstDueMs - performance.now()) + OVERDUE_MS);
  const leader = await cluster.leader();
  await leader.kill();
  await leader.start();
  await delay(OVERDUE_MS);
  if (timetable.count > cameBefore)
    stage.report("early", `${timetable.count - cameBefore} delayed messages were stored on a full disk`);
  rmSync(fullDiskFile(directory));
  await timetable.check();
}
