/** Tests how a series interprets typical data from home automation devices. */
import { readFileSync } from "node:fs";
import { afterEach, beforeEach, expect, it } from "vitest";
import { Jangada, type Series, type SeriesOptions } from "../../../clients/js/src/index.ts";
import { jsonOf } from "../../support/answers.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { as, closedHost, grant } from "./access/closed-host.ts";

const [MINUTE_MS, HOUR_MS, DAY_MS] = [60_000, 3_600_000, 86_400_000];
const START_MS = Date.parse("2030-03-30T00:00:00Z");
let host: HttpHost;
let client: Jangada;
beforeEach(async () => {
  host = await startHttpHost();
  host.broker.timeMs = START_MS;
  client = new Jangada(host.url);
});
afterEach(() => client.close().then(() => host.close()));

/** Publishes readings to a topic. Each is a pair of its time, in minutes since the start, and its payload. */
async function report(topic: string, ...reports: (readonly [number, unknown])[]): Promise<void> {
  for (const [minutes, payload] of reports) {
    host.broker.timeMs = START_MS + minutes * MINUTE_MS;
    await client.publish(topic, typeof payload === "string" ? payload : JSON.stringify(payload));
  }
}

const timed = (topic: string, time: string, body: string) =>
  fetch(`${host.url}/topic/messages?topic=${topic}`, {
    ...{ method: "POST", body },
    headers: { "jangada-user-property": `jangada-time=${encodeURIComponent(time)}` },
  });
const figure = async (name: string, topic: string, options: SeriesOptions) =>
  (await client.series(topic, options)).points.map((point) => point[name as "last"]);

it("readings that an offline device sends late are placed at their own timestamps", async () => {
  const backlog = [3, 2, 1].map((days) => ({ t: days, at: (START_MS - days * DAY_MS) / 1_000 }));
  await client.publishBatch("late", [
    { t: 0, at: START_MS },
    ...backlog,
    { t: 9, at: "1970-01-01T00:00:07" },
  ]);
  const options = { field: "t", time: "at", step: "1d" };
  expect(await client.series("late", options)).toMatchObject({
    points: [3, 2, 1, 0].map((last) => ({ time: START_MS - last * DAY_MS, last })),
    badTimes: 1,
    warnings: [expect.stringContaining('has "1970-01-01T00:00:07"')],
  });
  expect(await figure("last", "late", { ...options, since: "50h", before: "1h" })).toEqual([2, 1]);
});

it("a series uses the time in a reading's jangada-time property, unless the request has time=(stored)", async () => {
  await timed("p", "2030-03-28 01:30", "1");
  await timed("p", "2030-03-31T10:00:00+02:00", "2");
  expect(await figure("time", "p", { step: "1m", zone: "Europe/Berlin" })).toEqual(
    ["2030-03-28T00:30Z", "2030-03-31T08:00Z"].map(Date.parse),
  );
  expect(await figure("last", "p", { before: "1d" })).toEqual([1]);
  expect(await figure("last", "p", { since: new Date("2030-03-31") })).toEqual([2]);
  expect(await figure("count", "p", { time: "(stored)" })).toEqual([2]);
});

it("a series of kind=state weights each value by its duration, and has a point for an hour without messages", async () => {
  await report("plug", [0, 2_000], [6, 0]);
  host.broker.timeMs = START_MS + 2 * HOUR_MS;
  expect((await client.series("plug", { kind: "state", step: "1h" })).points).toEqual([
    { time: START_MS, count: 2, min: 0, max: 2_000, mean: 200, last: 0, integral: 200 },
    { time: START_MS + HOUR_MS, count: 0, min: 0, max: 0, mean: 0, last: 0, integral: 0 },
  ]);
});

it("a series of kind=state carries a value from before its range forward, for no longer than ?hold=", async () => {
  await report("heater", [0, 100], [1, "warming up"]);
  host.broker.timeMs = START_MS + 4 * HOUR_MS;
  const options = { kind: "state", step: "1h", since: "210m" } as const;
  expect(await figure("integral", "heater", options)).toEqual([50, 100, 100, 100]);
  expect(await figure("integral", "heater", { ...options, hold: "75m" })).toEqual([50, 25]);
});

it.each(["unavailable", "unknown", "None", "NULL", "UNDEF", "nan"])(
  "a series of kind=state does not hold a value across %s",
  async (word) => {
    await report("heater", [0, 2_000], [30, word], [2_910, 0]);
    expect(await client.series("heater", { kind: "state", step: "1d" })).toEqual({
      stepMs: DAY_MS,
      kind: "state",
      skipped: 1,
      points: [
        { time: START_MS, count: 1, min: 2_000, max: 2_000, mean: 2_000, last: 2_000, integral: 1_000 },
        { time: START_MS + 2 * DAY_MS, count: 1, min: 0, max: 0, mean: 0, last: 0, integral: 0 },
      ],
    });
    expect(await figure("integral", "heater", { kind: "state", step: "1y", since: "1d" })).toEqual([0]);
  },
);

it("a null field ends a held value even under a condition on it, and an absent field does not", async () => {
  await report("plug", [0, { W: 60 }], [10, { rssi: -70 }], [20, { W: null }], [60, { W: 0 }]);
  const options = { field: "W", kind: "state", step: "1d" } as const;
  expect(await figure("integral", "plug", options)).toEqual([20]);
  expect(await figure("integral", "plug", { ...options, where: ["W < 5000"] })).toEqual([20]);
});

it("a series of kind=state warns of a value that it holds for over a day without a reading", async () => {
  await report("heater", [0, 2_000], [2_880, 0]);
  const options = { kind: "state", step: "1mo" } as const;
  expect((await client.series("heater", options)).warnings).toEqual([
    expect.stringMatching(/^the value 2000 of 2030-03-30T00:00:00.* is held for 2 d.* set hold/),
  ]);
  expect((await client.series("heater", { ...options, hold: "1h" })).warnings).toBeUndefined();
});

it("a series of kind=counter gives the true increase across a meter reset, a correction and range boundaries", async () => {
  await report("meter", [0, 100], [50, 103], [70, 0], [130, 2], [190, 1.9], [200, 2.1]);
  const increases = (range = {}) => figure("increase", "meter", { kind: "counter", step: "1h", ...range });
  expect(await increases()).toEqual([3, 0, 2, 0.1]);
  const split = START_MS + 20 * MINUTE_MS;
  expect([await increases({ before: split }), await increases({ since: split })]).toEqual([
    [0],
    [3, 0, 2, 0.1],
  ]);
});

it("series steps of days, weeks, months and years follow the requested time zone", async () => {
  await report("lamp", [-1, 1]);
  host.broker.timeMs = Date.parse("2030-04-01T22:00:00Z");
  const csv = async (step: string) => {
    const url = `${host.url}/topic/series?topic=lamp&kind=state&zone=Europe/Berlin&format=csv&step=${step}`;
    const [head, ...rows] = (await (await fetch(url)).text()).trim().split("\n");
    expect(head).toBe("time,count,min,max,mean,last,integral");
    return rows.map((row) =>
      row.replace(/T00:00:00.000(.*?),.*,(.*)/, (_, zone, hours) => `${zone} ${Math.round(hours)}`),
    );
  };
  expect(await csv("1d")).toEqual(["2030-03-30+01:00 23", "2030-03-31+01:00 23", "2030-04-01+02:00 24"]);
  expect(await csv("1w")).toEqual(["2030-03-25+01:00 46", "2030-04-01+02:00 24"]);
  expect(await csv("1mo")).toEqual(["2030-03-01+01:00 46", "2030-04-01+02:00 24"]);
  expect(await csv("1y")).toEqual(["2030-01-01+01:00 70"]);
});

it("a series can filter messages with `where`, and select an array element by name in its field path", async () => {
  await client.publishBatch(
    "rtl",
    [21, -18, 400, 23].map((t) => ({ id: t < 0 ? 8 : 7, t })),
  );
  expect(await client.series("rtl", { field: "t", where: ["id = 7", "t < 80"], sum: true })).toMatchObject({
    points: [{ mean: 22, sum: 44 }],
    unselected: 2,
  });
  const pack = [
    { n: "temp", v: 21 },
    { n: "rh", v: 40 },
  ];
  await client.publishBatch("senml", [pack, pack.toReversed()]);
  expect((await client.series("senml", { field: "[n=temp].v" })).points).toMatchObject([
    { count: 2, max: 21 },
  ]);
});

it("a series parses text values such as OPEN, 3,7 and 238 V, and warns of an ambiguous one", async () => {
  await report("blind", [0, "OPEN"], [1, "CLOSE"]);
  await report("odd", [2, "0"], [3, "3,7"], [4, "238 V"], [5, "1,234"]);
  expect(await figure("last", "blind", {})).toEqual([1, 0]);
  expect(await client.series("odd")).toMatchObject({
    points: [0, 3.7, 238].map((last) => ({ last })),
    warnings: [expect.stringContaining('"1,234"')],
  });
});

it("a series skips expired messages and reports their number, unless expired=true is given", async () => {
  await fetch(`${host.url}/topic/messages?topic=e&retain=true&expires=60`, { method: "POST", body: "5" });
  expect(await client.series("e")).not.toHaveProperty("expired");
  host.broker.timeMs += HOUR_MS;
  expect(await client.series("e", { since: "1d" })).toMatchObject({ points: [], skipped: 0, expired: 1 });
  expect(await figure("last", "e", { since: "1d", expired: true })).toEqual([5]);
});

it("a series reports keptSince when retention has removed part of the range", async () => {
  await report("cut", [0, 1], [60, 2], [120, 3]);
  expect(await client.series("cut", { since: "1d" })).not.toHaveProperty("keptSince");
  host.broker.store.trim(host.broker.topics.get("cut")!.id, 1);
  expect(await client.series("cut", { since: "1d" })).toMatchObject({
    keptSince: START_MS + HOUR_MS,
    warnings: [expect.stringContaining("retention has removed")],
  });
  expect(await client.series("cut", { since: "30m" })).not.toHaveProperty("keptSince");
});

it("a series ignores ?time= when a client sets it to a timestamp to bypass caches", async () => {
  await report("b", [0, 1]);
  expect(await jsonOf(await fetch(`${host.url}/topic/series?topic=b&time=${Date.now()}`))).toEqual(
    await client.series("b"),
  );
});

it("a series list has one series per topic and field, all with the same step", async () => {
  await report("z/a", [0, { t: 20, h: 40 }], [1, { t: 21, h: 41 }]);
  await report("z/b", [2, { t: 5 }], [600, { t: 6 }]);
  await report("z/b/set", [601, { t: 7 }]);
  const { stepMs, series } = await client.seriesList(["z/+", "typo"], { field: ["t", "h"] });
  expect(stepMs).toBe(5 * MINUTE_MS);
  expect(
    series.map(({ topic, field, points, skipped }) => [topic, field, points.map((it) => it.last), skipped]),
  ).toEqual([
    ["typo", "t", [], 0],
    ["typo", "h", [], 0],
    ["z/a", "t", [21], 0],
    ["z/a", "h", [41], 0],
    ["z/b", "t", [5, 6], 0],
    ["z/b", "h", [], 2],
  ]);
  expect(series[0]?.hint).toBe("the topic does not exist");
});

/** Sends a request as Grafana's Infinity plugin would: with its variables filled in, and its query sorted and re-encoded. */
async function asInfinity(recipe: string, interval: string): Promise<Record<string, string>[]> {
  const filled = recipe
    .replace(/\$\{__timeFrom\}/, String(START_MS - DAY_MS))
    .replace(/\$\{__timeTo\}/, String(START_MS + 3 * DAY_MS))
    .replace("$__interval", interval);
  const url = new URL(filled, host.url);
  url.searchParams.sort();
  const answer = await fetch(url, {
    headers: { accept: "text/csv; charset=utf-8", "accept-encoding": "gzip" },
  });
  const [head = [], ...rows] = (await answer.text())
    .trim()
    .split("\n")
    .map((line) => line.split(","));
  expect(answer.status, String(head)).toBe(200);
  return rows.map((row) => Object.fromEntries(head.map((name, at) => [name, row[at]!])));
}

it("the requests in the manual's Grafana recipe return the expected rows", async () => {
  const manual = readFileSync(new URL("../../../docs/devices/history.md", import.meta.url), "utf8");
  const [rooms = "", meter = ""] = manual.match(/^\/series.*__timeFrom.*$/gm) ?? [];
  await report("dev/7/telemetry", [0, { temperature: 21 }]);
  await report("dev/8/telemetry", [0, { temperature: 18 }]);
  await report("meter", [0, { kWh: 100 }], [60, { kWh: 103 }], [2_830, { kWh: 107 }]);
  const time = new Date(START_MS).toISOString();
  for (const interval of ["1m", "5m", "2h", "1d"])
    expect(await asInfinity(rooms, interval)).toMatchObject([
      { topic: "dev/7/telemetry", time, mean: "21" },
      { topic: "dev/8/telemetry", time, mean: "18" },
    ]);
  expect(await asInfinity(meter, "5m")).toMatchObject([
    { time: "2030-03-30T00:00:00.000+00:00", increase: "3" },
    { time: "2030-04-01T00:00:00.000+01:00", increase: "4" },
  ]);
});

it("a meter reading at midnight counts for the previous day, also across a DST change", async () => {
  await report("meter", [0, 1_000], [24 * 60, 1_001], [47 * 60, 1_003], [71 * 60, 1_007]);
  const url = `${host.url}/topic/series?topic=meter&since=${START_MS}&before=${START_MS + 47 * HOUR_MS}`;
  const increases = async (query: string) => {
    const { points } = (await (await fetch(`${url}&kind=counter&${query}`)).json()) as Series;
    return points.map(({ time, increase }) => `${(time - START_MS) / HOUR_MS}h: ${increase}`);
  };
  expect(await increases("step=1d&zone=Europe/Lisbon")).toEqual(["0h: 1", "24h: 2"]);
  expect(await increases("step=1d&zone=Europe/Lisbon&closed=end")).toEqual(["0h: 1", "24h: 2"]);
  expect(await increases("step=1d&zone=Europe/Lisbon&time=(stored)")).toEqual(["0h: 1", "24h: 2"]);
  expect(await (await fetch(`${url}&closed=end`)).text()).toContain("add kind=counter");
});

it("a topic name that looks like a formula is escaped in CSV", async () => {
  await report('=cmd("a,b")', [0, 1]);
  expect(await (await fetch(`${host.url}/series?topic=%2B&format=csv`)).text()).toBe(
    `topic,field,time,count,min,max,mean,last\n"'=cmd(""a,b"")",(value),2030-03-30T00:00:00.000Z,1,1,1,1,1\n`,
  );
});

it("a request for too many series, or too many points in total, is rejected", async () => {
  for (let nth = 0; nth < 11; nth += 1) await client.publish(`m/${nth}`, "1");
  const field = Array.from({ length: 100 }, (_, nth) => `f${nth}`);
  await expect(client.seriesList("m/#", { field })).rejects.toThrow(/too many lines.*at most 1000/);
  const wide = {
    field: Array.from({ length: 40 }, (_, nth) => `f${nth}`),
    kind: "state",
    step: "1s",
  } as const;
  await report("wide", [180, Object.fromEntries(wide.field.map((name) => [name, 1]))]);
  host.broker.timeMs += 3 * HOUR_MS;
  await expect(client.seriesList("wide", wide)).rejects.toThrow(/too many points.*ask for a longer step/);
});

it("a series list has only the topics that the user may read", async () => {
  const closed = await closedHost([grant("ann", "read", "home/ann/#")]);
  for (const user of ["ann", "bob"]) await closed.admin(`POST /topic/messages?topic=home/${user}/t`, "1");
  const ask = (filter: string) => fetch(`${closed.url}/series?topic=${filter}`, { headers: as("ann") });
  expect(await jsonOf(await ask("%23"))).toMatchObject({ series: [{ topic: "home/ann/t" }] });
  expect((await ask("home/bob/t")).status).toBe(403);
});
