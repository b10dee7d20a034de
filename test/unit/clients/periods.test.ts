/** Tests the time periods of the dashboard's charts: date arithmetic, labels, reloading and the CSV download. */
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { parsePeriod, periodText, roundPeriod, shiftPeriod } from "../../../clients/dashboard/src/periods.ts";
import { conditionsOf, parsePin, pinOf } from "../../../clients/dashboard/src/pins.ts";
import { periodStepFor } from "../../../clients/dashboard/src/ranges.ts";
import { routeOf } from "../../../clients/dashboard/src/route.ts";
import { chartCsv, csvFileName } from "../../../clients/dashboard/src/topic/csv.ts";
import { reloadDelayMs } from "../../../clients/dashboard/src/topic/reloading.ts";
import { timeLabels } from "../../../clients/dashboard/src/topic/time-labels.ts";

const HOUR_MS = 3_600_000;

beforeEach(() => void vi.stubEnv("TZ", "Europe/Berlin"));
afterEach(() => void vi.unstubAllEnvs());

it.each([
  ["2025-03-31", "month", "2025-02-28"],
  ["2024-02-29", "year", "2023-02-28"],
  ["2025-03", "month", "2025-02"],
  ["2025-02", "year", "2024-02"],
  ["2025", "year", "2024"],
  ["2025-04..2025-06", "month", "2025-03-01..2025-05-31"],
  ["2025-03-29..2025-03-31", "month", "2025-02-28..2025-03-02"],
  ["2025-03-30T10:00Z..2025-03-30T11:00Z", "day", "2025-03-29T11:00:00Z..2025-03-29T12:00:00Z"],
  ["2025-03-31T02:00..2025-03-31T03:00", "day", "2025-03-30T01:00:00Z..2025-03-30T02:00:00Z"],
] as const)("the period %s, moved back by a %s, is %s", (from, unit, to) => {
  expect(periodText(shiftPeriod(parsePeriod(from)!, unit, -1))).toBe(to);
});

it.each(["Europe/London", "America/Santiago", "America/Havana", "Australia/Lord_Howe"])(
  "a one-day period steps through a whole year in %s, across DST changes",
  (zone) => {
    vi.stubEnv("TZ", zone);
    const lengths = new Set<number>();
    let text = "2024-01-01";
    for (let day = 2; day <= 366; day += 1) {
      const next = shiftPeriod(parsePeriod(text)!, "day", 1);
      expect(periodText(shiftPeriod(next, "day", -1))).toBe(text);
      text = periodText(next);
      expect(text).toBe(new Date(Date.UTC(2024, 0, day)).toISOString().slice(0, 10));
      lengths.add(next.endMs - next.sinceMs);
    }
    expect(lengths.size).toBe(3);
  },
);

it.each(["2025-02-30", "2025-13", "0025", "2025..2024", "2025..", "2025-03-01T10:00Z", "2025-03-01Tx..2026"])(
  "the invalid range %s in a URL is ignored",
  (range) => {
    expect(routeOf(`#/topics?range=${range}`).range).toBeUndefined();
  },
);

it("a selected period is rounded to local days or hours", () => {
  vi.stubEnv("TZ", "Asia/Kolkata");
  const rounded = (text: string) => roundPeriod(parsePeriod(text)!);
  expect(rounded("2025-03-02T22:10..2025-03-09T03:00")).toEqual(parsePeriod("2025-03-03..2025-03-08"));
  expect(rounded("2025-03-02T08:10..2025-03-02T16:50")).toEqual(
    parsePeriod("2025-03-02T08:00..2025-03-02T17:00"),
  );
});

it("bars are hourly for a day, daily for a month, and monthly for a year", () => {
  const steps = ["2025-10-26", "2025-10", "2024"].map((text) => periodStepFor(parsePeriod(text)!, true));
  expect(steps).toEqual(["1h", "1d", "1mo"]);
});

it("a time axis shows each year once, and omits the current year", () => {
  const labels = (hours: number, ...times: string[]) =>
    timeLabels(
      times.map((time) => Date.parse(time) / 1_000),
      3_600 * hours,
    );
  expect(labels(720, "2020-11", "2020-12", "2021-01")).toEqual(["Nov\n2020", "Dec", "Jan\n2021"]);
  expect(labels(1, "2020-03-01T10:00", "2020-03-01T11:00")).toEqual(["10:00\n1 Mar 2020", "11:00"]);
  expect(labels(24, `${new Date().getFullYear()}-03-01`)).toEqual(["1 Mar"]);
});

it.each([
  ["m", "30d", 20, 200],
  ["m", "30d", 8_000, 80_000],
  ["m", "2025-06", 20, 200],
  ["m", "2025-03", 20, 600_000],
  ["m#?where=id%3D7", "1h", 20, 5_000],
  ["m#?where=id%3D7", "24h", 20, 120_000],
  ["m#?where=id%3D7", "all", 20, 600_000],
])(
  "the chart %s with range %s, which takes %i ms to load, reloads after %i ms while data keeps arriving",
  (pin, range, tookMs, delayMs) => {
    const load = { atMs: Date.parse("2025-06-15"), firstMs: Date.parse("2025-01-01"), tookMs, failure: null };
    expect(reloadDelayMs(parsePin(pin), range, load, true)).toBe(delayMs);
    expect(reloadDelayMs(parsePin(pin), range, { ...load, failure: "no" }, false)).toBeLessThanOrEqual(
      10 * tookMs,
    );
  },
);

it("conditions are split at 'and' or '&&', except inside quotes", () => {
  expect(conditionsOf('band = "a and b" AND t < 80&&id=7')).toEqual(['band = "a and b"', "t < 80", "id=7"]);
});

it("a chart pinned in release 1.0.0 keeps its URL text, and a newly pinned chart keeps all its settings", () => {
  const old = "meter#ENERGY.Total#?kind=counter&unit=kWh";
  expect(pinOf("meter", "ENERGY.Total", parsePin(old))).toBe(old);
  const chart = { ...parsePin(old), title: "Ana's (#?) ~", also: ['["a,b"]', "c"], where: "id != 7" };
  expect(parsePin(pinOf(chart.topic, chart.field, chart))).toEqual(chart);
});

it("a chart's CSV export stays correct with a repeated daylight saving hour, missing values and unsafe names", () => {
  const point = (hour: number, sum: number) => ({
    time: Date.UTC(2025, 9, 26, hour),
    count: 1,
    min: 0,
    max: 0,
    mean: 0,
    last: 0,
    sum,
  });
  const lines = [
    { topic: '=a;"b"', field: "kWh", name: "", points: [point(0, 0.1 + 0.2), point(1, -1_234.5)] },
    { topic: "c", field: "kWh", name: "", points: [point(1, 2)] },
  ];
  const csv = (locale: string) =>
    chartCsv(
      parsePin("+#kWh#?kind=sum"),
      "2025-10-26",
      { lines, stepMs: HOUR_MS, warnings: [] },
      locale,
    ).split("\r\n");
  expect(csv("en-US")).toEqual([
    `\uFEFFtime,UTC offset (h),"'=a;""b"" kWh sum (kWh)",c kWh sum (kWh)`,
    "2025-10-26 02:00:00,2,0.3,",
    "2025-10-26 02:00:00,1,-1234.5,2",
    "",
  ]);
  expect(csv("de-DE")[2]).toBe("2025-10-26 02:00:00;1;-1234,5;2");
  expect(csvFileName(parsePin("../Küche/+"), "2025-03")).toBe("Küche-2025-03.csv");
});
