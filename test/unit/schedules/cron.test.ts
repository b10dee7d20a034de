/** Tests the occurrences of cron expressions, compared with the local wall-clock time sampled every quarter of an hour. */
import { expect, it } from "vitest";
import { nextOccurrence, warningOfCron } from "../../../src/services/schedules/cron.ts";
import { sample } from "../../support/effort.ts";

const QUARTER_MS = 900_000;
const DAY_MS = 86_400_000;

function timesOf(cron: string, zone: string, after: string): string[] {
  const firstMs = nextOccurrence({ cron, zone }, Date.parse(after));
  return [firstMs, nextOccurrence({ cron, zone }, firstMs)].map((ms) =>
    new Date(ms).toISOString().slice(0, 19),
  );
}

/** The days, in UTC, on which these zones changed their clocks. */
const CHANGES = Object.entries({
  "Europe/Berlin": ["2024-03-31", "2024-10-27"],
  "America/St_Johns": ["2024-03-10", "2024-11-03"],
  "Australia/Lord_Howe": ["2024-04-06", "2024-10-05"],
  "Pacific/Chatham": ["2024-04-06", "2024-09-28"],
  "America/Santiago": ["2024-04-07", "2024-09-08"],
  "America/Havana": ["2024-03-10", "2024-11-03"],
  "America/Nuuk": ["2024-03-31", "2024-10-27"],
  "Antarctica/Troll": ["2024-03-31", "2024-10-27"],
}).flatMap(([zone, days]) => days.map((day) => [zone, day] as const));

it.each(CHANGES)(
  "when the clocks change in %s on %s, a fixed-time cron schedule runs once and a wildcard one follows the local clock",
  (zone, day) => {
    const format = new Intl.DateTimeFormat("sv-SE", {
      timeZone: zone,
      dateStyle: "short",
      timeStyle: "short",
    });
    const readings = Array.from({ length: 4 * 96 }, (_, nth) => {
      const ms = Date.parse(day) - DAY_MS + nth * QUARTER_MS;
      return { ms, wallMs: Date.parse(`${format.format(ms).replace(" ", "T")}Z`) };
    });
    const { ms: firstMs, wallMs: firstWallMs } = readings[0]!;
    const change = readings.findIndex(({ ms, wallMs }) => wallMs - ms !== firstWallMs - firstMs);
    expect(change).toBeGreaterThan(0);
    const near = readings.slice(change - sample(5, 12), change + sample(5, 12));
    const compare = (cron: string, times: readonly number[]): void => {
      // Check the times in reverse order, so that no result comes from the cache.
      for (const { ms } of near.toReversed())
        expect(nextOccurrence({ cron, zone }, ms), `${cron} after ${ms}`).toBe(
          times.find((time) => time > ms),
        );
    };
    const reached = (wallMs: number): number => readings.find((it) => it.wallMs >= wallMs)?.ms ?? 0;
    for (const { ms } of near) {
      const wall = new Date(ms + firstWallMs - firstMs);
      const [minute, hour] = [wall.getUTCMinutes(), wall.getUTCHours()];
      compare(
        `${minute} ${hour} * * *`,
        [0, DAY_MS].map((later) => reached(Number(wall) + later)),
      );
      compare(
        `${minute} ${hour},${(hour + 12) % 24} * * *`,
        [0, DAY_MS / 2].map((later) => reached(Number(wall) + later)),
      );
    }
    compare(
      "*/15 * * * *",
      readings.map(({ ms }) => ms),
    );
    compare(
      "0 * * * *",
      readings.filter(({ wallMs }) => wallMs % 3_600_000 === 0).map(({ ms }) => ms),
    );
  },
);

it.each([
  ["0 3 * * *", "asia/kolkata", "2025-02-01T21:30:00", "2025-02-02T21:30:00"],
  ["@daily", "Asia/Kathmandu", "2025-02-01T18:15:00", "2025-02-02T18:15:00"],
  ["*/10 * * * * *", "UTC", "2025-02-01T00:00:10", "2025-02-01T00:00:20"],
  ["0 5/15 * ? * *", "Etc/UTC", "2025-02-01T00:05:00", "2025-02-01T00:20:00"],
  ["0 9 * * mon-fri", "UTC", "2025-02-03T09:00:00", "2025-02-04T09:00:00"],
  ["0 0 * * 7", "UTC", "2025-02-02T00:00:00", "2025-02-09T00:00:00"],
  ["0 0 4 * MON", "UTC", "2025-02-03T00:00:00", "2025-02-04T00:00:00"],
  ["0 0 1,31 * *", "UTC", "2025-03-01T00:00:00", "2025-03-31T00:00:00"],
  ["0 0 L * *", "UTC", "2025-02-28T00:00:00", "2025-03-31T00:00:00"],
  ["0 0 * * TUE#2", "UTC", "2025-02-11T00:00:00", "2025-03-11T00:00:00"],
  ["0 0 29 FEB *", "UTC", "2028-02-29T00:00:00", "2032-02-29T00:00:00"],
])("the expression %s in %s has the expected next two occurrences", (cron, zone, ...times) => {
  expect(timesOf(cron, zone, "2025-02-01")).toEqual(times);
});

it.each([
  ["0 0 30 2 *", "UTC", /never occurs/],
  ["0 0 31 4,6 *", "Europe/Berlin", /never occurs/],
  ["0 24 * * *", "UTC", /hour: 24/],
  ["*/0 * * * *", "UTC", /step/],
  ["0 3 * *", "UTC", /minute, hour, day/],
  ["0 3 * * ? *", "UTC", /no year/],
  ["0 9 ? * 2 *", "UTC", /no year/],
  ["0 9 * * 1 2030-2032", "UTC", /no year/],
  ["0 0 3 * * * 2030", "UTC", /no year/],
  ["2030-01-01T00:00:00", "UTC", /minute, hour, day/],
  ["@reboot", "UTC", /minute, hour, day/],
  [`${"1,".repeat(200)}1 * * * *`, "UTC", /255 characters/],
  ["@daily", "Europe/Berlim", /does not know the zone Europe\/Berlim/],
  ["@daily", "BST", /IANA/],
  ["@daily", "+01:00", /IANA/],
])("the expression %s in %s is rejected with the cause", (cron, zone, cause) => {
  expect(() => timesOf(cron, zone, "2025-02-01")).toThrow(cause);
});

it.each([
  ["0 0 9 ? * 2", /2, which is read as TUE. In Quartz and AWS it is MON/],
  ["0 9 ? * 7", /read as SUN.*it is SAT/],
  ["0 0 9 ? * 6#3", /read as SAT.*it is FRI/],
  ["0 0 9 ? * 2-6", /read as TUE/],
])("the numeric weekday in %s gets a warning that Quartz reads it differently", (cron, words) => {
  expect(warningOfCron(cron)).toMatch(words);
});

it.each(["0 9 * * 2", "0 0 9 ? * MON#2", "0 0 9 ? * */2", "0 0 9 ? * 0-4", "0 0 9 2 * ?", "@daily"])(
  "the expression %s gets no weekday warning",
  (cron) => {
    expect(warningOfCron(cron)).toBeUndefined();
  },
);
