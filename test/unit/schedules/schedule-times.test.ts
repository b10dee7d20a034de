import { expect, it } from "vitest";
import { continues } from "../../../src/state-machine/delays/schedule-times.js";

const NOW_MS = 1_790_000_000_000;
const NEXT_MONTH_MS = NOW_MS + 30 * 86_400_000;
const cron = (dueMs: number, startMs: number) => ({
  dueMs,
  schedule: { cron: "* * * * *", zone: "UTC", startMs },
});

it("a cron schedule starts anew when it is brought forward or postponed just as it is due", () => {
  const [due, distant] = [cron(NOW_MS, 0), cron(NEXT_MONTH_MS, NEXT_MONTH_MS)];
  expect([continues(distant, due, NOW_MS), continues(due, distant, NOW_MS)]).toEqual([false, false]);
});
