/** Tests the dashboard's charts: choosing the default field, requesting and drawing a series, pinning, and detecting images. */
import { describe, expect, it } from "vitest";
import { PINS_MAX, parsePin, pinOf, unitOf } from "../../../clients/dashboard/src/pins.ts";
import { POINTS_MAX, RANGES, sharedTimeAxis } from "../../../clients/dashboard/src/ranges.ts";
import { hashOf, routeOf } from "../../../clients/dashboard/src/route.ts";
import {
  barLine,
  overdueAtMs,
  type Point,
  readingLine,
  stateLine,
  type Vertex,
} from "../../../clients/dashboard/src/topic/lines.ts";
import { loadChartData, type ReadSeries } from "../../../clients/dashboard/src/topic/series.ts";
import { changingPaths, sortByInterest } from "../../../src/base/readings/changing-fields.ts";
import { numericFieldsOf, WHOLE } from "../../../src/base/readings/fields.ts";
import { rasterOf } from "../../../src/base/readings/raster.ts";

it.each([
  ["temperature", { battery: 97, humidity: 40, temperature: 20 }, { humidity: 41, temperature: 21 }],
  ["humidity", { battery: 97, temperature: 20, humidity: 40 }, { humidity: 41 }],
  ["contact", { battery: 97, linkquality: 80, contact: true }, { linkquality: 90 }],
  ["battery", { model: 3, battery: 97 }, { battery: 96 }],
  ["linkquality", { battery: 97, linkquality: 80 }, { linkquality: 90 }],
  ["state", { color_temp: 370, state: "ON" }, {}],
  ["env.lux", { ts: 1, battery: 97, env: { lux: "5" } }, { ts: 2 }],
])(
  "a chart shows the field %s by default when the payload is %j and the next one changes %j",
  (field, before, change) => {
    const payloads = [{ ...before, ...change }, before].map((payload) =>
      numericFieldsOf(JSON.stringify(payload)),
    );
    expect(sortByInterest(payloads[0]!.keys(), changingPaths(payloads))[0]).toBe(field);
  },
);

type Readings = readonly (readonly [atMs: number, value: number])[];

function pointsOf(all: Readings, stepMs = 10): Point[] {
  const steps = new Map<number, number[]>();
  for (const [atMs, value] of all) {
    const time = atMs - (atMs % stepMs);
    steps.set(time, [...(steps.get(time) ?? []), value]);
  }
  return Array.from(steps, ([time, values]) => ({
    time,
    count: values.length,
    min: Math.min(...values),
    max: Math.max(...values),
    mean: values.reduce((sum, value) => sum + value) / values.length,
    last: values.at(-1)!,
  }));
}

const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];

describe("a chart's series request", () => {
  const subject = { topic: "m", field: WHOLE, kind: "reading", unit: "" } as const;

  it.each(["1h", "24h", "7d", "30d"] as const)(
    "for the range %s is aligned to its step, and asks for a bounded number of points",
    async (range) => {
      const nowMs = 100 * DAY + 1_234;
      await loadChartData(
        async (_, { since = "", step = "" }) => {
          const [sinceMs, stepMs] = [Date.parse(String(since)), Number.parseInt(String(step), 10)];
          expect([sinceMs % stepMs, sinceMs <= nowMs - RANGES[range].ms]).toEqual([0, true]);
          expect((nowMs - sinceMs) / stepMs).toBeLessThanOrEqual(POINTS_MAX + 1);
          return { stepMs, points: [], skipped: 0 };
        },
        subject,
        range,
        nowMs,
      );
      expect.assertions(2);
    },
  );

  it("for a counter over one week covers whole days, including the partial first day", async () => {
    const read: ReadSeries = async (_, { since = "", step }) => {
      expect(step).toBe("1d");
      const days = Array.from({ length: 9 }, (_, at) => [Date.parse(String(since)) + at * DAY, at] as const);
      return { stepMs: DAY, points: pointsOf(days, DAY), skipped: 0 };
    };
    const { lines } = await loadChartData(read, { ...subject, kind: "counter" }, "7d", 100 * DAY + HOUR);
    expect(lines[0]!.points.map(({ time }) => time / DAY)).toEqual([93, 94, 95, 96, 97, 98, 99, 100]);
  });
});

it("charts on one screen share the shortest default range, and a time axis that ends now", () => {
  const [dead, young] = [
    { opening: "all", nowMs: 100 * DAY, firstMs: 70 * DAY },
    { opening: "all", nowMs: 100 * DAY - 2_000, firstMs: 99 * DAY },
  ] as const;
  expect(sharedTimeAxis(undefined, [dead, young])).toEqual({
    range: "all",
    sinceMs: 70 * DAY,
    endMs: 100 * DAY + 3 * HOUR,
  });
  const endMs = 100 * DAY + 2 * MINUTE;
  expect(sharedTimeAxis(undefined, [dead, { ...young, opening: "24h" }])).toEqual({
    range: "24h",
    sinceMs: endMs - DAY,
    endMs,
  });
});

it("a chart marks a numeric sensor as overdue after five times its usual interval", () => {
  const every = (pauseMs: number, count: number, stepMs: number, fromMs = 0) =>
    pointsOf(
      Array.from({ length: count }, (_, at) => [fromMs + at * pauseMs, 1]),
      stepMs,
    );
  for (const stepMs of [1_000, HOUR])
    expect(overdueAtMs(every(MINUTE, 600, stepMs), 0, false)).toBe(5 * MINUTE);
  expect(overdueAtMs(every(MINUTE, 3, 1_000), 0, false)).toBe(Number.POSITIVE_INFINITY);
  const door = [...every(MINUTE, 1, MINUTE), ...every(MINUTE, 40, MINUTE, 12 * HOUR)];
  expect(overdueAtMs(door, 0, true)).toBe(DAY);
});

describe("a chart's line", () => {
  const span = { sinceMs: 0, endMs: 1_000, stepMs: 10 };
  const shown = (line: readonly Vertex[]) => line.map(({ time, point }) => `${time}: ${point?.mean}`);

  it("breaks at a long gap, but not at one missed reading or between sparse readings", () => {
    const breaksOf = (times: number[]): number[] =>
      readingLine(pointsOf(times.map((time) => [time, 5])), span).flatMap(({ time, point }) =>
        point ? [] : time,
      );
    const steady = Array.from({ length: 100 }, (_, at) => 10 * at);
    expect(breaksOf(steady.filter((time) => time !== 50 && (time < 300 || time >= 600)))).toEqual([599]);
    expect(
      [
        [0, 900],
        [0, 200, 300, 900],
        [0, 10, 20, 900],
      ].map(breaksOf),
    ).toEqual([[], [], [899]]);
  });

  it("for an on/off state shows even a pulse that is shorter than one time step", () => {
    const line = stateLine(
      pointsOf([
        [0, 0],
        [501, 1],
        [502, 0],
      ]),
      span,
    );
    expect(shown(line)).toEqual(["0: 0", "500: 1", "505: 0", "1000: 0"]);
  });

  it("for a counter is a bar of the increase, drawn beside the bars of other counters", () => {
    const points = [{ ...pointsOf([[0, 103]])[0]!, increase: 3 }];
    expect(shown(barLine(points, { ...span, stepMs: 4_000 }, 1, 2))).toEqual(["1700: 3", "3400: undefined"]);
  });
});

describe("pinned charts in the URL", () => {
  it.each([WHOLE, "a.b[0]", '["#&pin=x"]', '["#?kind=state"]'])("round-trip the field %s", (field) => {
    const topic = "a b/%23&?=é";
    const meter = { kind: "counter", unit: "m³ #?&" } as const;
    const pins = [pinOf(topic, field), pinOf(topic, field, meter)];
    expect(routeOf(hashOf("topics", { pins })).pins.map(parsePin)).toEqual([
      { topic, field, kind: "reading", unit: "" },
      { topic, field, ...meter },
    ]);
  });

  it("have a unit only if the user or the field name specifies one", () => {
    const pins = ["a#temperature", "a#temperature_F", "a#total.kWh", "a#NOW", "a#kWh#?unit=Wh"];
    expect(pins.map((pin) => unitOf(parsePin(pin)))).toEqual(["", "°F", "kWh", "", "Wh"]);
  });

  it("are limited in number, and exclude duplicates and entries without a topic", () => {
    expect(routeOf("#/topics?pin=a&pin=&pin=%23b&pin=a&range=constructor")).toMatchObject({
      pins: ["a"],
      range: undefined,
    });
    const pins = Array.from({ length: 1_000 }, (_, at) => String(at));
    expect(routeOf(hashOf("topics", { pins })).pins).toHaveLength(PINS_MAX);
  });
});

it.each([
  ["\xff\xd8\xff\xe0", "jpeg"],
  ["\x89PNG\r\n\x1a\n", "png"],
  ["GIF89a\x01\0", "gif"],
  ["RIFF\x10\0\0\0WEBP", "webp"],
  ["\0\0\0\x1cftypavif", "avif"],
  ["BM\x3a\0\0\0\0\0\0\0\x36\0\0\0\x28\0\0\0", "bmp"],
  ["RIFF\x10\0\0\0WAVE", undefined],
  ["BMP280 is ready", undefined],
  ['<svg xmlns="http://www.w3.org/2000/svg"/>', undefined],
])(
  "a payload that starts with %j is detected as the image format %s, whatever its content type says",
  (start, format) => {
    const bytes = Buffer.from(start.padEnd(30), "latin1");
    const base64 = bytes.toString("base64");
    expect(
      [bytes, Buffer.from(base64), Buffer.from(`data:image/png;base64,${base64}`)].map(rasterOf),
    ).toEqual([null, 0, 22].map((base64At) => (format === undefined ? null : { format, base64At })));
  },
);
