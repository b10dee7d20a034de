/** Tests time series of meter readings, such as electricity use. A total must be correct, or come with a warning. */
import { afterEach, beforeEach, expect, it } from "vitest";
import { Jangada, type Series, type SeriesOptions } from "../../../clients/js/src/index.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";

const MINUTE_MS = 60_000;
const START_MS = Date.parse("2030-03-30T00:00:00Z");
/** The moment when the clocks in Berlin went back from 03:00 to 02:00. */
const CHANGE_MS = Date.parse("2029-10-28T01:00:00Z");
const IN_BERLIN = { kind: "counter", field: "v", time: "at", zone: "Europe/Berlin", step: "1m" } as const;
let host: HttpHost;
let client: Jangada;
beforeEach(async () => {
  host = await startHttpHost();
  host.broker.timeMs = START_MS;
  client = new Jangada(host.url);
});
afterEach(() => client.close().then(() => host.close()));

const totalOf = ({ points }: Series): number => points.reduce((sum, { increase = 0 }) => sum + increase, 0);
const berlinTime = (timeMs: number): string =>
  new Date(timeMs + (timeMs < CHANGE_MS ? 120 : 60) * MINUTE_MS).toISOString().slice(0, 19);

/** Publishes one value each minute. */
async function report(topic: string, values: readonly number[]): Promise<void> {
  for (const value of values) {
    await client.publish(topic, String(value));
    host.broker.timeMs += MINUTE_MS;
  }
}

it.each([
  [13423, 13424, 0, 13425, 13426],
  [9000, 9001, 6001, 9002, 9003],
  [500, 501, 5010, 502, 503],
  [0.25, 0.5, 3.4e38, 2.75, 3.25],
])(
  "the meter readings %d, %d, %d, %d, %d include one glitch, and give an increase of 3 for any step or range split",
  async (...values) => {
    await report("m", values);
    const ask = (options = {}) => client.series("m", { kind: "counter", ...options });
    const glitch = { time: START_MS + 2 * MINUTE_MS, from: values[1], to: values[2], increase: 0 };
    expect(await ask()).toMatchObject({
      glitches: { count: 1, latest: [glitch] },
      warnings: [expect.stringContaining("jump and come back")],
    });
    for (const step of ["1m", "2m", "3m", "1d"]) expect(totalOf(await ask({ step }))).toBe(3);
    for (const time of [undefined, "(stored)"])
      for (const split of [1, 2, 3, 4].map((minutes) => START_MS + minutes * MINUTE_MS))
        expect(totalOf(await ask({ time, before: split })) + totalOf(await ask({ time, since: split }))).toBe(
          3,
        );
  },
);

it("a meter that reads zero for a long time and then recovers counts only the real increase", async () => {
  await report("m", [8000, 8001]);
  await client.publishBatch("m", Array(3_000).fill("0"));
  await report("m", [0, 0, 8001, 8002]);
  expect(totalOf(await client.series("m", { kind: "counter", since: "3m" }))).toBe(1);
});

it("a counter series reports a reset to zero without a warning, but warns when the meter seems to have been replaced", async () => {
  await report("m/daily", [7, 8, 0, 1]);
  await report("m/replaced", [9000, 9001, 250, 251]);
  const [daily, replaced] = (await client.seriesList("m/+", { kind: "counter" })).series;
  expect([daily?.resets?.count, daily?.jumps, daily?.warnings]).toEqual([1, undefined, undefined]);
  expect(replaced?.jumps?.latest).toMatchObject([{ from: 9001, to: 250, increase: 0 }]);
  expect(replaced?.warnings).toEqual([expect.stringContaining("the total may be wrong")]);
});

it("a CSV response for many meters has the first warnings in a header", async () => {
  for (const name of "abcde") await report(`m/${name}`, [500, 501, 5010]);
  const response = await fetch(`${host.url}/series?topic=m/%2B&kind=counter&format=csv`);
  await response.text();
  expect(response.headers.get("jangada-warning")).toMatch(/^m\/a .* m\/c [^/]* has all 5 warnings$/);
});

it.each([
  [10, 10, 21],
  [60, 10, 21],
  // In these cases the first page of 1,000 messages ends before, at and after the moment when the clocks go back.
  [1, 1_020, 1_100],
  [1, 1_000, 1_100],
  [1, 980, 1_100],
])(
  "readings in local time stay in order across a DST change (every %d minutes, %d before it)",
  async (every, before, length) => {
    const times = Array.from({ length }, (_, at) => CHANGE_MS + (at - before) * every * MINUTE_MS);
    await client.publishBatch(
      "m",
      times.map((timeMs, v) => ({ v, at: berlinTime(timeMs) })),
    );
    const series = await client.series("m", IN_BERLIN);
    expect(series.points.filter(({ count }) => count > 0).map(({ time, last }) => [time, last])).toEqual(
      times.map((timeMs, v) => [timeMs, v]),
    );
    expect([totalOf(series), series.warnings]).toEqual([length - 1, undefined]);
  },
);

it("a series warns of a reading whose local time is ambiguous because the clocks went back", async () => {
  await client.publishBatch(
    "m",
    ["01:00", "02:30", "04:00"].map((time, v) => ({ v, at: `2029-10-28 ${time}` })),
  );
  expect((await client.series("m", IN_BERLIN)).warnings).toEqual([
    expect.stringContaining("an hour off (1)"),
  ]);
});

it("a series warns of a SenML message that has several values under one name, also in CSV", async () => {
  await client.publishBatch("温度", [[...[20, 95, 21].map((v) => ({ n: "t", v })), { n: "rh", v: 40 }]]);
  const warning = expect.stringContaining("several values in some messages (1)");
  expect((await client.series("温度", { field: "[n=t].v" })).warnings).toEqual([warning]);
  expect(await client.series("温度", { field: "[n=rh].v" })).not.toHaveProperty("warnings");
  for (const path of ["topic/series", "series"]) {
    const response = await fetch(`${host.url}/${path}?topic=温度&field=[n=t].v&format=csv`);
    expect(await response.text()).toContain(",21\n");
    expect(response.headers.get("jangada-warning")).toEqual(warning);
  }
});

it("without a time zone, a series with yearly steps begins on 1 January, and sum=true adds up the values", async () => {
  await client.publishBatch("m", ["3", "5", "2"]);
  expect((await client.series("m", { step: "1y", sum: true })).points).toMatchObject([
    { time: Date.parse("2030-01-01"), sum: 10 },
  ]);
});

/** Imports readings that are `hours` apart, and returns a function that queries them as a counter. */
async function meterWith(values: readonly number[], hours: number) {
  const readings = values.map((value, at) => ({
    time: START_MS + (at - values.length) * hours * 3_600_000,
    value,
  }));
  await client.imports.add("m", readings);
  return async (options: SeriesOptions = {}) => {
    const series = await client.series("m", { kind: "counter", step: "1y", ...options });
    return { total: Number(totalOf(series).toFixed(6)), warnings: series.warnings ?? [] };
  };
}

const climb = (from: number, steps: number, by: number): number[] =>
  Array.from({ length: steps + 1 }, (_, nth) => Number((from + nth * by).toFixed(3)));
const warningWith = (text: string): unknown[] => [expect.stringContaining(text)];

it("a dip in a daily total is not counted as a reset, also with meter=resetting", async () => {
  const ask = await meterWith([0, 6, 13, 21, 24, 19, 27, 31, 0, 2], 1);
  expect(await ask()).toEqual({ total: 33, warnings: warningWith("meter=resetting") });
  expect((await ask({ meter: "resetting" })).total).toBe(33);
});

it("a net meter that is read daily has its falls subtracted, without a warning if meter=net", async () => {
  const ask = await meterWith([81, 84, 88, 63, 65, 69, 74], 24);
  expect(await ask()).toEqual({ total: -7, warnings: warningWith("meter=net") });
  expect(await ask({ meter: "net" })).toEqual({ total: -7, warnings: [] });
});

it("a solar total with stale readings during the day counts each day's last value", async () => {
  const day = [0, 0, 90, 400, 1_100, 800, 2_300, 3_900, 2_700, 3_100, 5_200, 5_900, 5_300, 6_000, 6_000];
  const ask = await meterWith([...day, ...day, ...day], 0.25);
  expect((await ask()).total).toBe(18_000);
});

it("a daily total that is read twice a day counts each day's last value", async () => {
  const ask = await meterWith([0, 9, 17, 11, 20, 12, 16, 7, 15], 12);
  expect((await ask()).total).toBe(68);
});

it.each([2, 45, 700, 90_000])(
  "a plug that starts at %d and loses 7 in a power cut has the right total with the option that the warning names",
  async (start) => {
    const ask = await meterWith([...climb(start, 200, 0.04), ...climb(start + 1, 300, 0.04)], 0.1);
    expect((await ask()).warnings).toEqual(warningWith("meter=rising"));
    expect(await ask({ meter: "rising" })).toEqual({
      total: 20,
      warnings: warningWith("nothing is counted"),
    });
  },
);

it("a meter that falls in many small steps gets a warning with their sum", async () => {
  const ask = await meterWith([...climb(8_000, 100, 0.02), ...climb(8_002, 100, -0.01)], 0.1);
  expect(await ask()).toEqual({ total: 1, warnings: warningWith("falls by 1 in all") });
});

it("jitter changes no total, and gets no warning", async () => {
  const ask = await meterWith([...climb(600, 300, 0.125), 637.499, ...climb(637.5, 40, 0.125)], 1);
  expect(await ask()).toEqual({ total: 42.5, warnings: [] });
  expect((await ask({ meter: "rising" })).total).toBe(42.5);
});

it("the jump to a replacement meter that starts higher is left out with maxIncrease", async () => {
  const ask = await meterWith([...climb(1_200, 20, 0.1), ...climb(7_700, 30, 0.1)], 1);
  expect(await ask()).toEqual({ total: 6_503, warnings: warningWith("set maxIncrease") });
  expect(await ask({ maxIncrease: 0.1 })).toEqual({ total: 5, warnings: warningWith("are not counted (1)") });
  const list = await client.seriesList("m", { kind: "counter", meter: "net", maxIncrease: 2.5 });
  expect(list).toMatchObject({ meter: "net", maxIncrease: 2.5, series: [{ jumps: { count: 1 } }] });
});
