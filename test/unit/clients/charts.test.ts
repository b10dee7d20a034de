/** What the dashboard's charts work out: the field to open on, the steps to ask for, the line, the pins, and what is an image. */
import fc from "fast-check";
import { describe, expect, it } from "vitest";
import { PINS_MAX, partsOf, pinOf } from "../../../clients/dashboard/src/pins.js";
import { POINTS_MAX } from "../../../clients/dashboard/src/ranges.js";
import { hashOf, routeOf } from "../../../clients/dashboard/src/route.js";
import { readingLine, stateLine } from "../../../clients/dashboard/src/topic/lines.js";
import {
  type Charted,
  type Point,
  Series,
  type SeriesSource,
  type Span,
} from "../../../clients/dashboard/src/topic/series.js";
import { byInterest, changingPaths } from "../../../common/changing-fields.js";
import { numericFieldsOf, WHOLE } from "../../../common/fields.js";
import { rasterOf } from "../../../common/raster.js";

it.each([
  ["temperature", { battery: 97, humidity: 40, temperature: 20 }, { humidity: 41, temperature: 21 }],
  ["humidity", { battery: 97, temperature: 20, humidity: 40 }, { humidity: 41 }],
  ["contact", { battery: 97, linkquality: 80, contact: true }, { linkquality: 90 }],
  ["battery", { model: 3, battery: 97 }, { battery: 96 }],
  ["linkquality", { battery: 97, linkquality: 80 }, { linkquality: 90 }],
  ["state", { color_temp: 370, state: "ON" }, {}],
  ["env.lux", { ts: 1, battery: 97, env: { lux: "5" } }, { ts: 2 }],
])("a chart opens on %s when %j changes by %j", (field, before, change) => {
  const payloads = [{ ...before, ...change }, before].map((payload) =>
    numericFieldsOf(JSON.stringify(payload)),
  );
  expect(byInterest(payloads[0]!.keys(), changingPaths(payloads))[0]).toBe(field);
});

class Readings implements SeriesSource {
  readonly asked: Span[] = [];
  readonly all: (readonly [atMs: number, value: number])[];

  constructor(all: Readings["all"] = []) {
    this.all = all;
  }

  get newest(): { id: string; timestamp: number } {
    return { id: String(this.all.length), timestamp: this.all.at(-1)![0] };
  }

  oldestMs = async (): Promise<number | undefined> => this.all[0]?.[0];

  async points(span: Span): Promise<Point[]> {
    this.asked.push(span);
    const steps = new Map<number, number[]>();
    for (const [atMs, value] of this.all.filter(([at]) => at >= span.sinceMs && at < span.beforeMs)) {
      const time = atMs - (atMs % span.stepMs);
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
}

const [MINUTE, DAY] = [60_000, 86_400_000];

describe("a live series", () => {
  it("always equals one that is read anew, and has a bounded number of steps", async () => {
    const readings = fc.array(fc.tuple(fc.constantFrom(0, 1, 900, MINUTE, 400 * DAY), fc.integer()), {
      maxLength: 30,
      size: "max",
    });
    await fc.assert(
      fc.asyncProperty(readings, fc.constantFrom("1h", "30d", "all"), async (pauses, range) => {
        const source = new Readings();
        const series = new Series(source, range);
        let nowMs = 100 * DAY;
        for (const [pauseMs, value] of pauses) {
          nowMs += pauseMs;
          source.all.push([nowMs, value]);
          const charted = await series.look(source.newest, nowMs);
          expect(charted).toEqual(await new Series(source, range).look(source.newest, nowMs));
          expect((charted.beforeMs - charted.sinceMs) / charted.stepMs).toBeLessThanOrEqual(POINTS_MAX + 2);
        }
      }),
      { seed: 1, numRuns: 50 },
    );
  });

  it("asks for nothing while the topic is quiet, then for the last step, and later loses what was removed", async () => {
    const source = new Readings([
      [DAY, 1],
      [30 * DAY, 2],
    ]);
    const series = new Series(source, "all");
    await series.look(source.newest, 30 * DAY);
    await series.look(source.newest, 30 * DAY + 1_000);
    source.all.push([30 * DAY + 2_000, 3]);
    await series.look(source.newest, 30 * DAY + 2_000);
    expect(source.asked.map(({ sinceMs }) => sinceMs)).toEqual([DAY, 30 * DAY]);
    source.all.shift();
    expect((await series.look(source.newest, 31 * DAY)).points.map(({ last }) => last)).toEqual([2, 3]);
  });
});

describe("a line", () => {
  const span = { sinceMs: 0, beforeMs: 1_000, stepMs: 10 };
  const charted = async (all: Readings["all"]): Promise<Charted> => ({
    ...span,
    points: await new Readings(all).points(span),
  });

  it("breaks at a silence, but not at a missed reading or between a few rare ones", async () => {
    const breaksOf = async (times: number[]): Promise<number[]> =>
      readingLine(await charted(times.map((time) => [time, 5]))).flatMap(({ time, point }) =>
        point ? [] : time,
      );
    const steady = Array.from({ length: 100 }, (_, at) => 10 * at);
    expect(await breaksOf(steady.filter((time) => time !== 50 && (time < 300 || time >= 600)))).toEqual([
      599,
    ]);
    expect(await breaksOf([0, 10, 20, 900])).toEqual([]);
  });

  it("of a state shows a pulse that is shorter than a step, and holds to the end", async () => {
    const line = stateLine(
      await charted([
        [0, 0],
        [501, 1],
        [502, 0],
      ]),
    );
    expect(line.map(({ time, point }) => `${time}: ${point?.mean}`)).toEqual([
      "0: 0",
      "500: 1",
      "505: 0",
      "1000: 0",
    ]);
  });
});

describe("the pins in an address", () => {
  it.each([WHOLE, "a.b[0]", '["#&pin=x"]'])("bring back the field %s", (field) => {
    const topic = "a b/%23&?=é";
    expect(routeOf(hashOf("topics", { pins: [pinOf(topic, field)] })).pins.map(partsOf)).toEqual([
      { topic, field },
    ]);
  });

  it("are bounded, each once, and have a topic", () => {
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
])("%j begins an image of the format %s, also in base64, whatever type is declared", (start, format) => {
  const bytes = Buffer.from(start.padEnd(30), "latin1");
  const base64 = bytes.toString("base64");
  expect([bytes, Buffer.from(base64), Buffer.from(`data:image/png;base64,${base64}`)].map(rasterOf)).toEqual(
    [null, 0, 22].map((base64At) => (format === undefined ? null : { format, base64At })),
  );
});
