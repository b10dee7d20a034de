/** Tests time series of meter readings, such as electricity use. A total must be correct, or come with a warning. */
import { afterEach, beforeEach, expect, it } from "vitest";
import { Jangada, type Series } from "../../../clients/js/src/index.js";
import { type HttpHost, startHttpHost } from "../../support/http-host.js";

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
    expect(series.points.map(({ time, last }) => [time, last])).toEqual(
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
