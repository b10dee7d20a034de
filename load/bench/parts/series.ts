/** Measures the time to query a chart of five years, compared with InfluxDB. */
import { readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { Child } from "../../lib/children.ts";
import { askOnce, HttpConnection, metricOf, type Request } from "../../lib/http-client.ts";
import { output } from "../../lib/machine.ts";
import { NO_PROPERTIES } from "../../lib/mqtt-packets.ts";
import { openBatchPublisher } from "../../lib/mqtt-socket.ts";
import { bodyOf } from "../../lib/retained-api.ts";
import type { Address } from "../../lib/server.ts";
import { sum } from "../../lib/statistics.ts";
import { freePort, waitUntil } from "../../lib/support.ts";
import { formatNumber } from "../../lib/table.ts";
import { type Build, builds, type Contestant, type Group, HOST, installed } from "../contestants.ts";
import { type Reading, readingsOf } from "../history/fill.ts";
import { KEEP_ALL, settle } from "../history/settle.ts";
import { contest, type Measure, type Part } from "../rounds.ts";

const DAYS = 1_827;
const DAY_SECONDS = 86_400;
const WEEK_SECONDS = 7 * DAY_SECONDS;
const INTERVAL_SECONDS = 60;
/** The threshold of a query's condition. A random half of the readings pass it, so the query cannot be answered from summaries. */
const RSSI_MIN = -68;
const LINES_PER_WRITE = 5_000;
const PUBLISHES_PER_WRITE = 1_000;
const AUTOMATIC_STEPS_MAX = 500;
/** The spacing of the timestamps in InfluxDB's second copy of the readings. They stand in for storage times, which InfluxDB lacks. */
const STORED_INTERVAL_MICROSECONDS = 16;
/** Summaries count as complete once they have not grown for this long, which is more than two maintenance rounds. */
const SUMMARY_PAUSE_MS = 25_000;
const QUERY_TIMEOUT_MS = 120_000;
/** How long InfluxDB may take to move the readings from its write-ahead log to its data files. */
const FLUSH_TIMEOUT_MS = 120_000;

/** A time range, in Unix seconds. */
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

interface Question {
  readonly stepSeconds: number;
  /** Whether Jangada chooses the step itself. InfluxDB always gets `stepSeconds`. */
  readonly isAutomatic?: boolean;
  readonly isByStorage?: boolean;
  /** A time zone without daylight saving time. */
  readonly zone?: { readonly name: string; readonly offsetSeconds: number };
  readonly hasCondition?: boolean;
}

const PLAIN = "all readings";
const FILTERED = "filtered by another field";

const PAGE_QUESTIONS: Readonly<Record<string, Question>> = {
  [PLAIN]: { stepSeconds: WEEK_SECONDS, isAutomatic: true },
  [FILTERED]: { stepSeconds: WEEK_SECONDS, hasCondition: true },
};

const QUESTIONS: Readonly<Record<string, Question>> = {
  ...PAGE_QUESTIONS,
  "by the time of storage": { stepSeconds: 0.1, isAutomatic: true, isByStorage: true },
  "by day in Kathmandu": {
    stepSeconds: DAY_SECONDS,
    zone: { name: "Asia/Kathmandu", offsetSeconds: 20_700 },
  },
};

interface Database {
  restart(): Promise<void>;
  chart(question: Question): Promise<Point[]>;
}

/** Sends a query, which may be slow, and returns its parsed response. */
async function runQuery<Body>(address: Address, ...request: Request): Promise<Body> {
  const connection = new HttpConnection(address, QUERY_TIMEOUT_MS);
  return bodyOf<Body>(await connection.ask(...request).finally(() => connection.close()), 200);
}

/** One reading for each minute of the range, the same in each call. */
function* readingsIn({ from, to }: Range): Generator<Reading & { readonly time: number }> {
  const reading = readingsOf();
  for (let time = from; time < to; time += INTERVAL_SECONDS)
    yield { ...reading(0, (time - from) / DAY_SECONDS), time };
}

/** Returns the total size of the files under `directory` whose names match `pattern`. */
function bytesOfFiles(directory: string, pattern: RegExp): number {
  const names = readdirSync(directory, { recursive: true, encoding: "utf8" }).filter((it) =>
    pattern.test(it),
  );
  return sum(names.map((name) => statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0));
}

/** Publishes the readings, each with its time in the user property `jangada-time`. */
async function publishReadings(address: Address, range: Range): Promise<void> {
  const publisher = await openBatchPublisher({ ...address, properties: NO_PROPERTIES }, "series");
  const withLength = (text: string): string => String.fromCharCode(0, text.length) + text;
  for (const { time, ...fields } of readingsIn(range)) {
    const property = Buffer.from(`\x26${withLength("jangada-time")}${withLength(`${1000 * time}`)}`);
    if (publisher.add("room", Buffer.from(JSON.stringify(fields)), property) === PUBLISHES_PER_WRITE)
      await publisher.flush();
  }
  await publisher.flush();
  publisher.close();
}

async function startJangada(group: Group, build: Build, range: Range): Promise<Database> {
  let node = await group.serve({ ...build, flags: KEEP_ALL });
  await publishReadings(node.mqtt, range);
  // Query the topic once, because a node may wait for minutes before it summarises a short topic that nobody has queried.
  bodyOf(await askOnce(node.http, "GET", "/topics/room/series?field=temperature&last=1"), 200);
  let summaryBytes = -1;
  for (let before: number | undefined; before !== summaryBytes;) {
    await Promise.all([settle(node), delay(SUMMARY_PAUSE_MS)]);
    before = summaryBytes;
    summaryBytes = bytesOfFiles(group.directory(0), /\.summary\./);
  }
  const messageBytes = await metricOf(node.http, "jangada_store_bytes");
  console.log(
    `  ${formatNumber(summaryBytes)} bytes of summaries, ${formatNumber(messageBytes)} of messages`,
  );
  return {
    async restart() {
      await group.kill(node.child);
      node = await group.serve({ ...build, flags: KEEP_ALL });
    },
    async chart({ stepSeconds, isAutomatic, isByStorage, zone, hasCondition }) {
      const query = new URLSearchParams({ field: "temperature" });
      if (!isAutomatic) query.set("step", `${stepSeconds}s`);
      if (isByStorage) query.set("time", "(stored)");
      if (zone) query.set("zone", zone.name);
      if (hasCondition) query.set("where", `rssi>${RSSI_MIN}`);
      return (await runQuery<{ points: Point[] }>(node.http, "GET", `/topics/room/series?${query}`)).points;
    },
  };
}

/**
 * Returns InfluxDB's configuration. It flushes an idle shard after seconds instead of ten minutes, so that
 * queries read data files, as they would for old readings. Usage reports are turned off under both names of
 * that setting, Debian's and upstream's.
 */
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
cache-snapshot-write-cold-duration = "5s"
[http]
bind-address = "${HOST}:${port}"
log-enabled = false
`;
}

async function startInflux(group: Group, range: Range, needsStorageTimes: boolean): Promise<Database> {
  const file = join(group.directory(0), "influxdb.conf");
  const http = { host: HOST, port: await freePort(2) };
  writeFileSync(file, influxConfig(group.directory(0), http.port));
  const start = async (): Promise<Child> => {
    const child = await group.spawn("influxd", ["-config", file]);
    await group.until(async () => (await askOnce(http, "GET", "/ping")).status === 204);
    return child;
  };
  const query = async (text: string): Promise<{ results: [{ series: [{ values: number[][] }] }] }> =>
    runQuery(http, "POST", `/query?db=bench&q=${encodeURIComponent(text)}`);
  let server = await start();
  await query("CREATE DATABASE bench");
  const lines: string[] = [];
  let storedMicroseconds = 0;
  for (const { time, ...fields } of readingsIn(range)) {
    const values = Object.entries(fields).map(([name, value]) => `${name}=${value}`);
    lines.push(`room ${values.join()} ${1e6 * time}`);
    if (needsStorageTimes) lines.push(`stored ${values.join()} ${storedMicroseconds}`);
    storedMicroseconds += STORED_INTERVAL_MICROSECONDS;
    if (lines.length === LINES_PER_WRITE || time === range.to - INTERVAL_SECONDS)
      bodyOf(await askOnce(http, "POST", "/write?db=bench&precision=u", lines.splice(0).join("\n")), 204);
  }
  const isFlushed = (): boolean => bytesOfFiles(join(group.directory(0), "wal", "bench"), /\.wal$/) === 0;
  if (!(await waitUntil(isFlushed, FLUSH_TIMEOUT_MS, 1_000))) throw new Error("the log was not flushed");
  const figures = ["count", "min", "max", "mean", "last"].map((name) => `${name}(temperature)`);
  return {
    async restart() {
      await group.kill(server);
      server = await start();
    },
    async chart({ stepSeconds, isByStorage, zone, hasCondition }) {
      const source = isByStorage
        ? `stored WHERE time >= 0s AND time < ${storedMicroseconds}u`
        : `room WHERE time >= ${range.from}s AND time < ${range.to}s`;
      const condition = hasCondition ? ` AND rssi > ${RSSI_MIN}` : "";
      const steps = `time(${1000 * stepSeconds}ms)${zone ? ` tz('${zone.name}')` : ""}`;
      const { results } = await query(
        `SELECT ${figures.join()} FROM ${source}${condition} GROUP BY ${steps}`,
      );
      return results[0].series[0].values.map(([, count = 0, min = 0, max = 0, mean = 0, last = 0]) => ({
        count,
        min,
        max,
        mean,
        last,
      }));
    },
  };
}

function expectedPoints(range: Range, { stepSeconds, zone, hasCondition }: Question): Point[] {
  const steps = new Map<number, number[]>();
  for (const { time, temperature, rssi } of readingsIn(range)) {
    if (hasCondition && rssi <= RSSI_MIN) continue;
    const step = Math.floor((time + (zone?.offsetSeconds ?? 0)) / stepSeconds);
    if (!steps.has(step)) steps.set(step, []);
    steps.get(step)?.push(temperature);
  }
  return Array.from(steps.values(), pointOf);
}

/** Computes the correct points for a chart whose step the server chose. Each point's count of readings shows where its step ends. */
function expectedForCounts(range: Range, points: readonly Point[]): Point[] {
  const values = Array.from(readingsIn(range), ({ temperature }) => temperature);
  const steps = points.slice(0, AUTOMATIC_STEPS_MAX).map(({ count }) => values.splice(0, count));
  return [...steps, values].filter(({ length }) => length > 0).map(pointOf);
}

function pointOf(values: readonly number[]): Point {
  return {
    count: values.length,
    min: values.reduce((a, b) => Math.min(a, b)),
    max: values.reduce((a, b) => Math.max(a, b)),
    mean: sum(values) / values.length,
    last: values.at(-1) ?? 0,
  };
}

/** Compares two charts. Servers add in different orders, so the last digits of a mean may differ. */
function isSame(points: readonly Point[], expected: readonly Point[]): boolean {
  const textOf = (all: readonly Point[]): string =>
    all.map(({ count, min, max, last }) => [count, min, max, last]).join();
  return (
    textOf(points) === textOf(expected) &&
    points.every(({ mean }, at) => Math.abs(mean - (expected[at]?.mean ?? 0)) < 1e-9)
  );
}

/** Restarts the server, and times the same chart twice. */
function measureChart(range: Range, question: Question): Measure<Database> {
  // The expected points take seconds to compute, so they are kept while the responses match them.
  let expected: Point[] | undefined;
  const isCorrect = (points: readonly Point[]): boolean => {
    if (expected !== undefined && isSame(points, expected)) return true;
    expected = question.isAutomatic ? expectedForCounts(range, points) : expectedPoints(range, question);
    return isSame(points, expected);
  };
  return async (database, group) => {
    await database.restart();
    const times = { first: 0, again: 0 };
    const charts: Point[][] = [];
    for (const request of ["first", "again"] as const) {
      const startMs = performance.now();
      charts.push(await database.chart(question));
      times[request] = performance.now() - startMs;
    }
    return { ...times, memory: group.memory, proof: charts.every(isCorrect) ? "ok" : "WRONG POINTS" };
  };
}

const TITLE = "A chart of five years";
const COLUMNS = { first: "first request", again: "repeated request", memory: "memory" };

export const series: Part = {
  title: TITLE,
  columns: COLUMNS,
  note: "One device's readings, one a minute, each with four numbers and a jangada-time. The chart has the count, min, max, mean and last of one number. The filter makes a node read every message for the first request. Each server is loaded once and has all cores. It is killed and started again before each first request, with its files in the page cache. Check: every point has the correct values.",
  page: {
    title: TITLE,
    text: "A chart of one field over 2.6 million readings, one a minute, in at most 500 points. Each figure times a single request, not 20 s of load. A run restarts the server, with its files in the page cache, and requests the chart twice. The filter (`where`) makes Jangada read every message for the first request, instead of its summaries. It caches what it has read for the second.",
    columns: COLUMNS,
    headlines: [
      { figure: "first", work: PLAIN },
      { figure: "first", work: FILTERED },
    ],
  },
  run(settings) {
    const questions = Object.entries(settings.isPage ? PAGE_QUESTIONS : QUESTIONS);
    const needsStorageTimes = questions.some(([, { isByStorage }]) => isByStorage);
    const to = Math.floor(Date.now() / 1000 / WEEK_SECONDS) * WEEK_SECONDS;
    const range = { from: to - Math.ceil(settings.given.number("days", DAYS)) * DAY_SECONDS, to };
    const influx: Contestant<Database> = {
      key: "influxdb",
      name: "InfluxDB",
      syncs: true,
      ...installed("influxd", (path) => output(path, ["version"])),
      start: (group) => startInflux(group, range, needsStorageTimes),
    };
    const round = questions.map(([name, question]) => [name, measureChart(range, question)] as const);
    // Loading takes minutes, so all rounds use the same data directory.
    return contest(
      { ...settings, rounds: 1 },
      {
        contestants: [...builds(settings, "", (group, build) => startJangada(group, build, range)), influx],
        works: Array.from({ length: settings.rounds }, () => round).flat(),
      },
    );
  },
};
