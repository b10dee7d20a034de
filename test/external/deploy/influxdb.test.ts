/**
 * Fills a real InfluxDB, runs the commands of docs/devices/influxdb.md, and compares the results of both programs. It
 * needs `influxd` 1.x and `influx_inspect`, which `.ci/release influxdb` installs.
 */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import {
  accepts,
  freePort,
  removeDirectory,
  seededRandom,
  temporaryDirectory,
} from "../../../load/lib/support.ts";
import { commandsIn } from "../../integration/docs/doc-commands.ts";
import { Shell } from "../../integration/docs/shell.ts";
import { readText } from "../../tidy/source.ts";

const START_MS = Date.parse("2024-01-01T00:00:00+01:00");
const HOURS = (366 + 365) * 24;
const METERS = ["main hall", "heat,pump=1"];
const NOTE = 'say "hi", C:\\new\n# DML\\';

/** Returns the last nanosecond of an hour, which a rounding error would move into the next one. */
const endOfHour = (hour: number): string => `${START_MS + (hour + 1) * 3_600_000 - 1}999999`;
const seriesOf = (meter: string): string => `energy,meter=${meter.replace(/[ ,=]/g, "\\$&")}`;

async function startInflux() {
  const directory = temporaryDirectory("influxdb");
  const port = await freePort(2);
  const config = join(directory, "influxdb.conf");
  // With this cache size, a large write moves to a TSM file, and a small one stays in the WAL.
  writeFileSync(
    config,
    `reporting-disabled = true
reporting-enabled = false
bind-address = "127.0.0.1:${port + 1}"
[meta]
dir = "${directory}/meta"
[data]
dir = "${directory}/data"
wal-dir = "${directory}/wal"
cache-snapshot-memory-size = 100000
[http]
bind-address = "127.0.0.1:${port}"
`,
  );
  const child = await Child.start("influxd", ["-config", config]);
  onTestFinished(async () => {
    await child.stop("SIGKILL");
    removeDirectory(directory);
  });
  await expect.poll(() => accepts(port)).toBe(true);
  async function post(route: string, body: string | URLSearchParams): Promise<string> {
    const response = await fetch(`http://127.0.0.1:${port}/${route}?db=home`, { method: "POST", body });
    const text = await response.text();
    expect(response.ok, text).toBe(true);
    return text;
  }
  return {
    directory,
    write: (lines: string[]) => post("write", lines.join("\n")),
    query: async (q: string) => JSON.parse(await post("query", new URLSearchParams({ q }))).results[0],
  };
}

type Influx = Awaited<ReturnType<typeof startInflux>>;

async function fill({ query, write, directory }: Influx): Promise<void> {
  const random = seededRandom(1);
  const pointOf = (meter: string, hour: number): string =>
    `${seriesOf(meter)} used=${(3 * random()).toFixed(3)},pulses=${hour}i ${endOfHour(hour)}`;
  await query("CREATE DATABASE home WITH SHARD DURATION 5200w");
  await write(METERS.flatMap((meter) => Array.from({ length: HOURS }, (_, hour) => pointOf(meter, hour))));
  await expect
    .poll(() => readdirSync(join(directory, "data/home"), { recursive: true }))
    .toContainEqual(expect.stringMatching(/\.tsm$/));
  await write([
    // These points overwrite earlier ones, so the export contains both the old and the new values.
    ...Array.from({ length: 24 }, (_, nth) => pointOf("main hall", 730 * nth)),
    `${seriesOf("main hall")} a\\ note="${NOTE.replace(/["\\]/g, "\\$&")}",ok=t ${endOfHour(0)}`,
    `°C,domain=sensor,entity_id=hall value=21.5,friendly_name_str="Hall" ${endOfHour(0)}`,
    `km/h,domain=sensor,entity_id=wind value=12 ${endOfHour(0)}`,
    `%,domain=sensor,entity_id=battery value=80 ${endOfHour(0)}`,
    `light.hall,domain=light,entity_id=hall state="on",value=1 ${endOfHour(0)}`,
    `mqtt_consumer,host=a,topic=tele/plug/SENSOR ENERGY_Total=1 ${endOfHour(0)}`,
    `mqtt_consumer,host=b,topic=tele/plug/SENSOR ENERGY_Total=2 ${endOfHour(1)}`,
  ]);
}

/** Adds up InfluxDB's sums for local days, because InfluxQL cannot group by month. */
async function monthlySums({ query }: Influx, meter: string): Promise<number[]> {
  const { series } = await query(
    `SELECT sum(used) FROM energy WHERE meter = '${meter}' AND time >= ${START_MS}ms GROUP BY time(1d) fill(none) tz('Europe/Berlin')`,
  );
  const sums = new Map<string, number>();
  for (const [day, sum] of series[0].values)
    sums.set(day.slice(0, 7), (sums.get(day.slice(0, 7)) ?? 0) + sum);
  return [...sums.values()];
}

it("data imported from InfluxDB has the same monthly sums as in InfluxDB, and can be exported again", async () => {
  const influx = await startInflux();
  await fill(influx);
  const shell = await Shell.open();
  const read = (name: string): string => readFileSync(join(shell.folder, name), "utf8");
  const jsonLines = (name: string) =>
    read(name)
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
  const commands = commandsIn(readText("docs/devices/influxdb.md")).map(({ text }) =>
    text.replaceAll("/var/lib/influxdb", influx.directory),
  );
  await shell.type(commands);
  expect(read("export.lp").split(" used=").length - 1).toBeGreaterThan(METERS.length * HOURS);
  // The second run restarts the node and repeats each import.
  await shell.type(["npx jangada pub house/door open", ...commands]);

  for (const meter of METERS) {
    const sums = await monthlySums(influx, meter);
    await shell.type([
      `npx jangada series 'house/energy/${meter}' --field used --sum --step 1mo --zone Europe/Berlin --json > sums.json`,
    ]);
    expect(sums).toHaveLength(24);
    expect(JSON.parse(read("sums.json")).points).toMatchObject(
      sums.map((sum) => ({ sum: expect.closeTo(sum, 6) })),
    );
  }

  const exported = jsonLines("imported.ndjson");
  const valuesOf = (name: string) => exported.filter(({ topic }) => topic === name).map(({ value }) => value);
  expect(exported).toHaveLength(METERS.length * HOURS + 5);
  expect(valuesOf("house/energy/main hall")[0]).toMatchObject({ "a note": NOTE, ok: true, pulses: 0 });
  expect(["ha/hall", "ha/wind", "ha/battery"].flatMap(valuesOf)).toEqual([21.5, 12, 80]);
  expect(valuesOf("tele/plug/SENSOR")).toEqual([{ ENERGY: { Total: 1 } }, { ENERGY: { Total: 2 } }]);
  expect(jsonLines("published.ndjson")).toMatchObject([{ topic: "house/door", payload: "open" }]);
});
