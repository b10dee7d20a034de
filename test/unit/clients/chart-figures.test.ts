/** Tests that the figures, dates and labels of the dashboard's charts are true, with and without a factor. */
import { expect, it } from "vitest";
import { thresholdsOf } from "../../../clients/dashboard/src/alarms/rules.ts";
import { parseFactor } from "../../../clients/dashboard/src/factor.ts";
import * as steps from "../../../clients/dashboard/src/overview/axis-steps.ts";
import { shownPayload } from "../../../clients/dashboard/src/payload.ts";
import { stepSpan } from "../../../clients/dashboard/src/periods.ts";
import { parsePin, pinOf, unitOf } from "../../../clients/dashboard/src/pins.ts";
import { formatTotal, roundMoney } from "../../../clients/dashboard/src/topic/amounts.ts";
import { chartCsv } from "../../../clients/dashboard/src/topic/csv.ts";
import { barLabelTimes, readingLine, stateLine } from "../../../clients/dashboard/src/topic/lines.ts";
import { loadChartData } from "../../../clients/dashboard/src/topic/series.ts";
import { lineOf } from "../../../clients/dashboard/src/topic/stored.ts";
import { whenOf } from "../../../clients/dashboard/src/topic/time-labels.ts";
import { formatBytes, formatNumber, formatSpan } from "../../../common/format.ts";
import { isMeasurement } from "../../../src/base/readings/changing-fields.ts";
import { linesAs } from "../../../src/cli/sub/sub-lines.ts";

const DAY_MS = 86_400_000;
const pointAt = (time: number, value: number) => ({
  time,
  count: 1,
  min: value,
  max: value,
  mean: value,
  last: value,
});

it.each<readonly [string, number | undefined]>([
  ["0.001", 0.001],
  ["0,001", 0.001],
  [" 1 / 4 ", 0.25],
  ["-1", -1],
  ["1e3", 1_000],
  ...["", "0", "1,000", "1/0", "1/", "1/2/3", "0x10", "Infinity", "1e300", "2 kWh"].map(
    (text) => [text, undefined] as const,
  ),
])("the factor %j is read as %s", (text, factor) => {
  expect(parseFactor(text)).toBe(factor);
});

it("a pin with a factor has no option from which 1.2.0 would take a wrong unit", () => {
  const chart = {
    topic: "m",
    field: "e_Wh",
    kind: "counter",
    unit: "kWh",
    bars: "month",
    factor: "1/1000",
  } as const;
  const pin = pinOf(chart.topic, chart.field, chart);
  expect(pin).toBe("m#e_Wh#?kind=counter&scaledUnit=kWh&bars=month&factor=1%2F1000");
  expect(parsePin(pin)).toEqual(chart);
  expect(["m#e_Wh#?factor=2", "m#e_Wh#?factor=x&scaledUnit=kWh"].map(parsePin).map(unitOf)).toEqual([
    "",
    "Wh",
  ]);
});

it("a pin of 1.2.0 is written as it was", () => {
  const pin = "m#e#?kind=counter&unit=kWh&title=a+b&also=f&where=id%3D7&time=t&meter=net&maxIncrease=5";
  expect(pinOf("m", "e", parsePin(pin))).toBe(pin);
});

it("a factor converts every figure of a point, and the thresholds of alarms", async () => {
  const chart = parsePin("m#?kind=state&factor=-0.1");
  const points = [{ time: 0, count: 2, min: 3, max: 7, mean: 5, last: 7, integral: 11 }];
  const { lines } = await loadChartData(async () => ({ stepMs: 1, points, skipped: 0 }), chart, "all", 0);
  expect(lines[0]?.points).toEqual([
    { time: 0, count: 2, min: -0.7, max: -0.3, mean: -0.5, last: -0.7, integral: -1.1 },
  ]);
  const rule = { name: "r", filter: "m", silent: null, when: "> 30", for: null, until: "< 20", where: [] };
  expect(thresholdsOf([rule], chart)).toMatchObject([{ raisesAt: -3, clearsAt: -2 }]);
});

it("a line of readings has a gap where the device had no value, and not where a message lacked the field", async () => {
  const read = async (_: string, { kind }: Readonly<Record<string, unknown>>) => {
    const times = kind === "state" ? [0, 10, 20, 30, 60] : [0, 30, 60];
    return { stepMs: 10, skipped: 2, points: times.map((time) => pointAt(time, 5)) };
  };
  const [line] = (await loadChartData(read, parsePin("m"), "all", 60)).lines;
  const vertices = readingLine(line!.points, { sinceMs: 0, endMs: 100 }, line!.outagesMs);
  expect(vertices.map(({ time, point }) => (point ? time : "gap"))).toEqual([0, 30, "gap", 60]);
});

it.each([
  [94.803605, "€", false, "94.80"],
  [94.803605, "CHF", true, "about 94.80"],
  [94.803605, "kg", false, "94.804"],
  [0.00012341, "m³", false, "0.0001234"],
  [395.698924731, "kWh", true, "about 395.7"],
  [39_569.8924731, "Wh", true, "about 39570"],
])("an amount of %d %s (estimated: %s) reads %j", (increase, unit, estimated, text) => {
  expect(formatTotal([[{ ...pointAt(0, 1), increase, estimated }]], unit)).toBe(text);
});

it("a value in a currency is rounded to cents, unless it is a price with a few more decimals", () => {
  const texts = ["94.803605", "1.859", "0.2875"];
  expect(texts.map((text) => roundMoney(text, "€"))).toEqual(["94.80", "1.859", "0.2875"]);
});

it("a meter's CSV file marks its estimates, and has the unit that the device writes", () => {
  const points = [1, 2].map((day) => ({
    ...pointAt(Number(new Date(2025, 0, day)), 1),
    increase: 5,
    estimated: day === 2,
  }));
  const lines = [{ topic: "m", field: "e", name: "", unit: "kWh", points }];
  expect(
    chartCsv(parsePin("m#e#?kind=counter&unit=Wh"), "all", { stepMs: DAY_MS, lines, warnings: [] }, "en"),
  ).toBe("\uFEFFdate,m e increase (kWh),m e estimated\r\n2025-01-01,5,\r\n2025-01-02,5,yes\r\n");
});

it("the labels of months are below the middles of their bars", () => {
  const axis = { sinceMs: Number(new Date(2022, 11)), endMs: Number(new Date(2023, 5)) };
  const labelled = (labelsMax: number): string[] =>
    barLabelTimes(axis, "month", labelsMax).map((atMs) => new Date(atMs).toDateString().slice(4, 10));
  expect(labelled(6)).toEqual(["Dec 14", "Jan 14", "Feb 12", "Mar 14", "Apr 13", "May 14"]);
  expect(labelled(2)).toEqual(["Jan 14", "Apr 13"]);
});

it("a state's line is not drawn through steps without a value", () => {
  const line = (times: number[], heldUntilMs: number): string[] =>
    stateLine(
      times.map((time) => pointAt(time, 5)),
      { sinceMs: 0, endMs: 100, stepMs: 10 },
      heldUntilMs,
    ).map(({ time, point }) => `${time}: ${point?.mean ?? "none"}`);
  expect(line([0, 10, 50], 55)).toEqual(["0: 5", "10: 5", "19: 5", "20: none", "50: 5", "100: 5"]);
  expect(line([0], 55)).toEqual(["0: 5", "9: 5", "10: none"]);
});

it.each([
  [new Date(2023, 2), 30 * DAY_MS, "in March 2023"],
  [new Date(2020, 0), 365 * DAY_MS, "in 2020"],
  [new Date(2023, 5, 4), DAY_MS, "on 4 Jun 2023"],
  [new Date(2023, 5, 4, 21), DAY_MS, "between 4 Jun 2023 21:00:00 and 5 Jun 2023 21:00:00"],
  [new Date(2023, 5, 4, 3), 3_600_000, "between 4 Jun 2023 03:00:00 and 04:00:00"],
])("a point from %s with a step of %i ms is dated %j", (date, stepMs, text) => {
  expect(whenOf(stepSpan(date.getTime(), stepMs))).toBe(text);
});

it.each([
  ["counts", steps.COUNT_STEPS, formatNumber],
  ["rates", steps.RATE_STEPS, formatNumber],
  ["bytes", steps.BYTE_STEPS, formatBytes],
  ["durations", steps.MILLISECOND_STEPS, formatSpan],
])("every label on an axis of %s is exact", (_, all, show) => {
  const sizes: Record<string, number> = {
    ...{ KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 },
    ...{ s: 1_000, min: 60_000, h: 3_600_000, d: DAY_MS },
  };
  for (const tick of all.flatMap((step) => [1, 2, 3, 4, 5].map((count) => count * step))) {
    const [number = "", unit = ""] = show(tick).replaceAll(",", "").split(" ");
    expect((Number(number) * (sizes[unit] ?? 1)) / tick, show(tick)).toBeCloseTo(1, 9);
  }
});

it("ids and times are told from measurements by their names", () => {
  const stamps = [
    "id",
    "msgId",
    "device-id",
    "createdAt",
    "uptime_s",
    "UptimeSec",
    "a.epoch",
    "fCnt",
    "seq_no",
  ];
  const readings = ["humid", "grid", "heat", "watts", "lat", "ENERGY.Total", "update_rate"];
  expect([...stamps, ...readings].filter(isMeasurement)).toEqual(readings);
});

it("colour codes are removed from a payload, even where its preview is cut, and other controls are not", () => {
  const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);
  for (let length = 225; length < 235; length += 1) {
    const words = "x".repeat(length);
    expect(lineOf(bytesOf(`\u001b[1;31m${words}\u001b[0m and more`), "formatted")).toMatch(
      /^x{225}[x and]*…$/,
    );
  }
  expect(shownPayload(bytesOf("\u001b[2Jgone"), "formatted", 100).kind).toBe("hex");
  expect(shownPayload(bytesOf("\u001b[0mall"), "text", 100).text).toBe("\u001b[0mall");
});

it("`jangada sub` removes colour codes for a terminal, and keeps them for a pipe", () => {
  const record = { topic: "debug", payload: "\u001b[0;36m[D] up\u001b[0m" };
  expect(["payload", "%t %p"].map((format) => linesAs(format, true)(record))).toEqual([
    "[D] up\n",
    "debug [D] up\n",
  ]);
  expect(String(linesAs("payload", false)(record))).toBe(`${record.payload}\n`);
});
