/** Tests that a series gives each amount to the time in which it happened, and never mixes units. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { Jangada, type SeriesOptions } from "../../../clients/js/src/index.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";

const HOUR_MS = 3_600_000;
let host: HttpHost;
let client: Jangada;
beforeAll(async () => {
  host = await startHttpHost();
  host.broker.timeMs = Date.parse("2030-01-01");
  client = new Jangada(host.url);
});
afterAll(() => client.close().then(() => host.close()));

type Report = readonly [time: string | number, payload: unknown];

/** Publishes each payload with its own time. */
async function report(topic: string, reports: readonly Report[]): Promise<void> {
  for (const [time, payload] of reports)
    await fetch(`${host.url}/topic/messages?topic=${topic}`, {
      method: "POST",
      body: typeof payload === "string" ? payload : JSON.stringify(payload),
      headers: { "jangada-user-property": `jangada-time=${new Date(time).getTime()}` },
    });
}

/** Returns each step's date and increase. An estimate begins with a tilde. */
async function bars(topic: string, step: string, options: SeriesOptions = {}): Promise<string[]> {
  const { points } = await client.series(topic, { kind: "counter", step, ...options });
  return points.map(
    ({ time, increase = 0, estimated }) =>
      `${new Date(time).toISOString().slice(5, 10)} ${estimated ? "~" : ""}${Number(increase.toFixed(2))}`,
  );
}

const monthly = (clock: string): Report[] =>
  [5_000, 5_400, 5_700].map((value, month) => [`2025-0${month + 1}-01T${clock}Z`, value]);

it("a meter that is read at midnight on the first has each month's exact use, whatever `closed` says", async () => {
  await report("midnight", monthly("00:00"));
  for (const closed of [undefined, "start", "end"] as const)
    expect(await bars("midnight", "1mo", { closed })).toEqual(["01-01 400", "02-01 300", "03-01 0"]);
  const january = { since: new Date("2025-01-01"), before: new Date("2025-02-01") };
  expect(await bars("midnight", "1mo", january)).toEqual(["01-01 400"]);
});

it("a meter that is read monthly at 08:00 has estimates, also for a day without a reading", async () => {
  await report("morning", monthly("08:00"));
  expect(await bars("morning", "1mo")).toEqual(["01-01 ~395.7", "02-01 ~300.73", "03-01 ~3.57"]);
  const range = "since=2025-01-10T00:00:00Z&before=2025-01-11T00:00:00Z";
  const csv = await fetch(`${host.url}/topic/series?topic=morning&kind=counter&step=1d&format=csv&${range}`);
  expect(await csv.text()).toBe(
    "time,count,min,max,mean,last,increase,estimated\n2025-01-10T00:00:00.000Z,0,5000,5000,5000,5000,12.9032258065,true\n",
  );
});

it.each([
  ["field", { kWh: "unavailable" }],
  ["payload", "unavailable"],
])("what a meter counted while its %s said `unavailable` is spread over that time", async (topic, none) => {
  const startMs = Date.parse("2025-03-30T20:30Z");
  const hours = Array.from({ length: 32 }, (_, hour) => hour);
  await report(
    topic,
    hours.map((hour) => [startMs + hour * HOUR_MS, hour > 3 && hour < 28 ? none : { kWh: 900 + hour / 2 }]),
  );
  expect(await bars(topic, "1d", { field: "kWh" })).toEqual(["03-30 ~1.75", "03-31 ~12", "04-01 ~1.75"]);
  expect(await bars(topic, "1mo", { field: "kWh" })).toEqual(["03-01 ~13.75", "04-01 ~1.75"]);
  expect(await bars(topic, "1y", { field: "kWh" })).toEqual(["01-01 15.5"]);
});

it("what a daily total has counted since its reset belongs to the new day", async () => {
  const startMs = Date.parse("2025-05-01T22:00Z");
  await report(
    "daily",
    [20, 21, 1, 2].map((value, hour) => [startMs + hour * HOUR_MS, value]),
  );
  expect(await bars("daily", "1d", { closed: "end" })).toEqual(["05-01 1", "05-02 2"]);
});

it("a rain gauge that reports only changes shows nothing on dry days", async () => {
  const times = ["01T09:00", "04T10:00", "07T10:00", "10T10:00", "10T10:05", "20T15:00"];
  await report(
    "rain",
    times.map((time, tips) => [`2025-06-${time}Z`, 100 + tips]),
  );
  expect(await bars("rain", "1d")).toEqual(["06-01 0", "06-04 1", "06-07 1", "06-10 2", "06-20 1"]);
});

it("a bare `unavailable` ends the value of every field, also under a condition", async () => {
  await report("plug", [
    ["2025-07-01", { id: 7, power: 1_000 }],
    ["2025-07-02", "unavailable"],
    ["2025-07-03", { id: 7, power: 1_000 }],
  ]);
  const options = { field: "power", kind: "state", step: "1d", before: new Date("2025-07-04") } as const;
  for (const where of [[], ["id = 7"]])
    expect((await client.series("plug", { ...options, where })).points).toMatchObject([
      { time: Date.parse("2025-07-01"), integral: 24_000 },
      { time: Date.parse("2025-07-03"), integral: 24_000 },
    ]);
});

it("readings in W and kW are converted to the latest unit", async () => {
  await report("power", [
    ["2025-08-01T10:00Z", "950 W"],
    ["2025-08-01T11:00Z", "1.2 kW"],
  ]);
  expect(await client.series("power", { step: "1d" })).toMatchObject({
    unit: "kW",
    points: [{ count: 2, min: 0.95, mean: 1.075 }],
    warnings: [expect.stringContaining("converted to kW (1)")],
  });
  const range = { since: new Date("2025-08-01T10:30Z"), before: new Date("2025-08-01T11:30Z") };
  const { points } = await client.series("power", { kind: "state", step: "1d", ...range });
  expect(points).toMatchObject([{ integral: 1.075 }]);
});

it("a reading in a unit that cannot be converted is skipped and counted", async () => {
  await report(
    "room",
    ["20 °C", "70 °F", "22 °C"].map((text, hour) => [`2025-08-01T1${hour}:00Z`, text]),
  );
  expect(await client.series("room", { step: "1d" })).toMatchObject({
    unit: "°C",
    points: [{ count: 2, mean: 21 }],
    skipped: 1,
    warnings: [expect.stringContaining('other than °C are skipped (1), and the newest is "70 °F"')],
  });
});
