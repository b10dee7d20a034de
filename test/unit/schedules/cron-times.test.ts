/** Tests how a leader gets a schedule's times from other members when it does not know the time zone itself. */
import { expect, it } from "vitest";
import type { CallHandler } from "../../../cluster/calls.ts";
import { nextOccurrence } from "../../../src/services/schedules/cron.ts";
import { CronTimes, type CronTimesOptions } from "../../../src/services/schedules/cron-times.ts";
import { type Line, loggerInto } from "../../integration/tls/support.ts";
import { ManualClock } from "../../support/manual-clock.ts";

it("a leader that lacks a schedule's time zone warns, until another member that knows the zone supplies the times", async () => {
  const lines: Line[] = [];
  const handlers = new Map<string, CallHandler>();
  const member = (id: string, own: CronTimesOptions["own"]): CronTimes =>
    new CronTimes({
      own,
      peers: () => ["old", "new"],
      clock: new ManualClock(),
      logger: loggerInto(lines),
      calls: {
        handle: (_method, handler) => void handlers.set(id, handler),
        call: async (to, _method, params) => ({
          params: {},
          bytes: new Uint8Array(),
          ...(await handlers.get(to)!(id, params)),
        }),
      },
    });
  const leader = member("leader", nextOccurrence);
  member("old", nextOccurrence);
  const rule = { cron: "* * * * *", zone: "Moon/Tycho" };
  expect(leader.around(rule, 1, 1)).toBeNull();
  await expect.poll(() => JSON.stringify(lines)).toContain("no running member knows its time zone");
  member("new", ({ cron }, afterMs) => nextOccurrence({ cron, zone: "UTC" }, afterMs));
  await expect.poll(() => leader.around(rule, 1, 1)).toEqual({ lastMs: 1, nextMs: 60_000 });
  expect(leader.around(rule, 60_000, 60_000)).toEqual({ lastMs: 60_000, nextMs: 120_000 });
  await expect
    .poll(() => leader.around(rule, 120_000, 6_000_500))
    .toEqual({ lastMs: 6_000_000, nextMs: 6_060_000 });
});
