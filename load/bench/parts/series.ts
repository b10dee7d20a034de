/** The time to draw a month's chart, beside a database for time series. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Child } from "../../lib/children.js";
import { askOnce } from "../../lib/http-client.js";
import { output } from "../../lib/machine.js";
import { bodyOf } from "../../lib/retained-api.js";
import { median, sum } from "../../lib/statistics.js";
import { freePort } from "../../lib/support.js";
import { formatNumber } from "../../lib/table.js";
import { type Build, builds, type Contestant, type Group, HOST, installed } from "../contestants.js";
import { publishAll, type Reading, readingsOf } from "../history/fill.js";
import { KEEP_ALL, settle } from "../history/reader.js";
import type { Sample } from "../report.js";
import { contest, type Part } from "../rounds.js";

const DAYS = 30;
const DAY_SECONDS = 86_400;
const STEP_SECONDS = 7_200;
const LINES_PER_WRITE = 5_000;
const REPEATS = 3;

/** Seconds since 1970. */
interface Range {
  readonly from: number;
  readonly to: number;
}

interface Point {
  readonly count: number;
  readonly min: number;
  readonly max: number;
  readonly mean: number;
  readonly last: number;
}

type Chart = () => Promise<Point[]>;

/** One reading for each second of the range, the same in each call. */
function* readingsIn({ from, to }: Range): Generator<Reading & { readonly time: number }> {
  const reading = readingsOf();
  for (let time = from; time < to; time += 1) yield { ...reading(0, (time - from) / DAY_SECONDS), time };
}

async function startJangada(group: Group, build: Build, range: Range): Promise<Chart> {
  const filled = await group.serve({ ...build, flags: KEEP_ALL });
  const readings = readingsIn(range);
  await publishAll(filled.mqtt, range.to - range.from, () => [
    "room",
    Buffer.from(JSON.stringify(readings.next().value)),
  ]);
  await settle(filled);
  await group.kill(filled.child);
  const { http } = await group.serve({ ...build, flags: KEEP_ALL });
  const path = `/topics/room/series?field=temperature&time=time&since=${1000 * range.from}&step=${STEP_SECONDS}s`;
  return async () => bodyOf<{ points: Point[] }>(await askOnce(http, "GET", path), 200).points;
}

/** Debian's build and the maker's have opposite names for the switch of the usage reports. */
function influxConfig(directory: string, port: number): string {
  const path = (name: string): string => JSON.stringify(join(directory, name));
  return `reporting-enabled = false
reporting-disabled = true
bind-address = "${HOST}:${port + 1}"
[meta]
dir = ${path("meta")}
[data]
dir = ${path("data")}
wal-dir = ${path("wal")}
[http]
bind-address = "${HOST}:${port}"
log-enabled = false
`;
}

async function startInflux(group: Group, range: Range): Promise<Chart> {
  const [file, http] = [join(group.directory(0), "influxdb.conf"), { host: HOST, port: await freePort(2) }];
  writeFileSync(file, influxConfig(group.directory(0), http.port));
  const start = async (): Promise<Child> => {
    const child = await group.spawn("influxd", ["-config", file]);
    await group.until(async () => (await askOnce(http, "GET", "/ping")).status === 204);
    return child;
  };
  const query = async (text: string): Promise<{ results: [{ series: [{ values: number[][] }] }] }> =>
    bodyOf(await askOnce(http, "POST", `/query?db=bench&q=${encodeURIComponent(text)}`), 200);
  const filled = await start();
  await query("CREATE DATABASE bench");
  const lines: string[] = [];
  for (const { time, ...fields } of readingsIn(range)) {
    const values = Object.entries(fields).map(([name, value]) => `${name}=${value}`);
    if (lines.push(`room ${values.join()} ${time}`) === LINES_PER_WRITE || time === range.to - 1)
      bodyOf(await askOnce(http, "POST", "/write?db=bench&precision=s", lines.splice(0).join("\n")), 204);
  }
  await group.kill(filled);
  await start();
  const figures = ["count", "min", "max", "mean", "last"].map((name) => `${name}(temperature)`);
  const select = `SELECT ${figures.join()} FROM room WHERE time >= ${range.from}s AND time < ${range.to}s GROUP BY time(${STEP_SECONDS}s)`;
  return async () => {
    const rows = (await query(select)).results[0].series[0].values;
    return rows.map(([, count = 0, min = 0, max = 0, mean = 0, last = 0]) => ({
      count,
      min,
      max,
      mean,
      last,
    }));
  };
}

function expectedPoints(range: Range): Point[] {
  const [points, step]: [Point[], number[]] = [[], []];
  for (const { temperature: last } of readingsIn(range)) {
    if (step.push(last) < STEP_SECONDS) continue;
    const mean = sum(step) / step.length;
    points.push({ count: step.length, min: Math.min(...step), max: Math.max(...step), mean, last });
    step.length = 0;
  }
  return points;
}

/** Servers add in different orders, so the last digits of a mean differ. */
function textOf(points: readonly Point[]): string {
  return points.map(({ count, min, max, mean, last }) => [count, min, max, mean.toPrecision(9), last]).join();
}

export const series: Part = {
  title: "A month's chart",
  columns: { first: "first time", again: "again", memory: "memory" },
  hasAllRatios: true,
  hasOwnTime: true,
  note: `One device's readings, one a second, each with four numbers and its own timestamp. The chart has the count, min, max, mean and last of one number, in steps of two hours. Each server has all cores, and is killed and started again before the first request, with its files in the page cache. "Again" is the median of ${REPEATS} more requests, with no new readings. Proof: every point has the correct values.`,
  run(settings) {
    const to = Math.floor(Date.now() / 1000 / STEP_SECONDS) * STEP_SECONDS;
    const range = { from: to - Math.ceil(settings.given.number("days", DAYS)) * DAY_SECONDS, to };
    const expected = textOf(expectedPoints(range));
    const influx: Contestant<Chart> = {
      key: "influxdb",
      name: "InfluxDB",
      ...installed("influxd", (path) => output(path, ["version"])),
      start: (group) => startInflux(group, range),
    };
    const draw = async (chart: Chart, group: Group): Promise<Sample> => {
      const times: number[] = [];
      while (times.length <= REPEATS) {
        const startMs = performance.now();
        const points = await chart();
        times.push(performance.now() - startMs);
        if (textOf(points) !== expected) return { proof: "WRONG POINTS" };
      }
      return { first: times[0] ?? 0, again: median(times.slice(1)), memory: group.memory, proof: "ok" };
    };
    return contest(settings, {
      contestants: [...builds(settings, "", (group, build) => startJangada(group, build, range)), influx],
      works: [[`${formatNumber(range.to - range.from)} readings`, draw]],
    });
  },
};
