import * as fc from "fast-check";
import { expect, it } from "vitest";
import { zoneNamed } from "../../../src/config/zone.ts";
import { Grid, monthsStep } from "../../../src/store/series/grid.ts";
import { LocalTime } from "../../../src/store/series/local-time.ts";

const [HOUR_MS, DAY_MS] = [3_600_000, 86_400_000];
const localIn = (zone: string) => new LocalTime(zoneNamed(zone));

/** These are days on which a zone's clocks change in an unusual way (at midnight, by half an hour, by a day), and ordinary ones. */
const CHANGES = [
  ["Europe/Berlin", "2026-03-29"],
  ["Europe/Berlin", "2026-10-25"],
  ["America/Havana", "2026-03-08"],
  ["America/Havana", "2026-11-01"],
  ["America/Santiago", "2026-04-05"],
  ["Australia/Lord_Howe", "2026-04-05"],
  ["Australia/Lord_Howe", "2026-10-04"],
  ["Pacific/Apia", "2011-12-30"],
  ["Asia/Kathmandu", "2026-01-01"],
] as const;

it.each(CHANGES)(
  "time series steps of a day, month and year follow the local calendar of %s around %s",
  (timeZone, day) => {
    const dateOf = new Intl.DateTimeFormat("en-CA", { timeZone }).format;
    const steps = [
      [{ ms: DAY_MS }, 10],
      [monthsStep(1), 7],
      [monthsStep(12), 4],
    ] as const;
    for (const [step, digits] of steps) {
      const grid = new Grid(step, localIn(timeZone));
      for (let hours = -40; hours < 60; hours += 1.5) {
        const timeMs = Date.parse(day) + hours * HOUR_MS;
        const [start, next] = [grid.startOf(timeMs), grid.next(grid.startOf(timeMs))];
        const isSame = (ms: number) => dateOf(ms).slice(0, digits) === dateOf(timeMs).slice(0, digits);
        expect([start - 1, start, next - 1, next].map(isSame)).toEqual([false, true, true, false]);
      }
    }
  },
);

it("every time falls into exactly one time series step, and each default step lies within one step of the next size", async () => {
  const ladder = [1 / 6, 1 / 2, 1, 3, 6, 12, 24, 7 * 24, 28 * 24].map((hours) => hours * HOUR_MS);
  const times = fc.integer({ min: -20 * HOUR_MS, max: 30 * HOUR_MS });
  await fc.assert(
    fc.property(fc.constantFrom(...CHANGES), times, fc.nat(ladder.length - 2), ([zone, day], sinceMs, at) => {
      const [fine, coarse] = [at, at + 1].map((nth) => new Grid({ ms: ladder[nth]! }, localIn(zone))) as [
        Grid,
        Grid,
      ];
      const timeMs = Date.parse(day) + sinceMs;
      const [start, next] = [fine.startOf(timeMs), fine.next(fine.startOf(timeMs))];
      expect([start <= timeMs, timeMs < next, fine.startOf(start), fine.startOf(next - 1)]).toEqual([
        true,
        true,
        start,
        start,
      ]);
      expect([start, next - 1].map((ms) => coarse.startOf(ms))).toEqual(
        Array(2).fill(coarse.startOf(timeMs)),
      );
    }),
    { numRuns: 1_000 },
  );
});

it("the hour that repeats when the clocks go back has two hourly steps", () => {
  const local = localIn("Europe/Berlin");
  const grid = new Grid({ ms: HOUR_MS }, local);
  expect(
    ["00:30", "01:30"].map((time) => local.text(grid.startOf(Date.parse(`2026-10-25T${time}Z`)))),
  ).toEqual(["2026-10-25T02:00:00.000+02:00", "2026-10-25T02:00:00.000+01:00"]);
});

it.each([
  ...[
    "1782900000",
    "1782900000000",
    "1782900000000000",
    "1.7829e18",
    "2026-07-01T10:00:00Z",
    "2026-07-01 12:00",
  ]
    .concat([
      "2026-07-01T12:00:00",
      "2026-07-01t05:00:00-0500",
      "2026-07-01 11:00:00 +01",
      "2026-07-01 10:00:00 UTC",
    ])
    .map((text) => [text, "2026-07-01T10:00:00Z"]),
  ["1782900000.25", "2026-07-01T10:00:00.250Z"],
  ["2026-07-01T10:00:00.123456Z", "2026-07-01T10:00:00.123Z"],
  ["2026-07-01", "2026-06-30T22:00Z"],
  ["2026-03-29T02:30:00", "2026-03-29T01:30Z"],
  ...[
    "",
    "0",
    "86400",
    "-5",
    "1e30",
    "1970-01-01T00:00:09",
    "2026-02-30",
    "2026-07-01T25:00",
    "1.7.2026",
    "12:00",
  ].map((text) => [text, ""]),
])("the time %j is parsed in Berlin as %j", (text, time) => {
  expect(localIn("Europe/Berlin").read(text, 0)).toBe(Date.parse(time) || null);
});

it("an ambiguous local time in a repeated hour is resolved by the message's storage time", () => {
  for (const stored of ["2026-10-25T00:30Z", "2026-10-25T01:30Z"].map(Date.parse))
    expect(localIn("Europe/Berlin").read("2026-10-25T02:30:00", stored + 500)).toBe(stored);
});
