/** Tests `jangada import influx` against a real node. The tests with a real InfluxDB are in test/external/deploy/influxdb.test.ts. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { run } from "./in-process.ts";

const TIME = "2024-01-31T23:59:59.000Z";
const SECONDS = Date.parse(TIME) / 1_000;
const NS = `${SECONDS}000000000`;
const directory = temporaryDirectory("import-influx");
let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(async () => {
  await node.close();
  removeDirectory(directory);
});

/** Imports the lines with the topic template. Returns standard error and the readings under the template's first level. */
async function imported(lines: string[], topic: string, ...flags: string[]) {
  const file = join(directory, "export.lp");
  writeFileSync(file, lines.join("\n"));
  const { stderr } = await run(["import", "influx", file, "--topic", topic, ...flags, "--url", node.url]);
  const { stdout } = await run(["import", "export", `${topic.split("/")[0]}/#`, "--url", node.url]);
  const readings = String(stdout).split("\n").slice(0, -1);
  return { stderr, readings: readings.map((line) => JSON.parse(line)) };
}

const refusal = (pattern: RegExp) => ({ stderr: expect.stringMatching(pattern), readings: [] });
const context = (database: string, policy: string) =>
  `# CONTEXT-DATABASE:${database}\n# CONTEXT-RETENTION-POLICY:${policy}`;

it("lines with the same series and time merge into one reading, and a field's last value wins", async () => {
  const lines = ["kWh=1", "pulses=2i", 'note="a, b"', "kWh=3"].map(
    (field) => `energy,meter=main\\ hall ${field} ${NS}`,
  );
  expect((await imported(lines, "house/{measurement}/{meter}")).readings).toEqual([
    { topic: "house/energy/main hall", time: TIME, value: { kWh: 3, pulses: 2, note: "a, b" } },
  ]);
});

it.each([
  ["host", [`cpu,host=a v=1 ${NS}`, `cpu,host=b v=2 ${NS}`]],
  ["measurement", [`mem v=1 ${NS}`, `swap v=2 ${NS}`]],
  ["tag.measurement", [`m,measurement=a v=1 ${NS}`, `m,measurement=b v=2 ${NS}`]],
  ["database", [context("a", "autogen"), `m v=1 ${NS}`, context("b", "autogen"), `m v=2 ${NS}`]],
  ["policy", [context("a", "hourly"), `m v=1 ${NS}`, context("a", "raw"), `m v=2 ${NS}`]],
])(
  "InfluxDB series that differ only in %s are refused until --topic maps them to different topics",
  async (label, lines) => {
    expect(await imported(lines, label)).toEqual(refusal(new RegExp(`--topic .*\\{${label}\\}`)));
    expect((await imported(lines, `${label}/{${label}}`)).readings).toHaveLength(2);
  },
);

it("InfluxDB's _internal database is skipped with a note", async () => {
  const lines = [
    context("_internal", "monitor"),
    `runtime w=1 ${NS}`,
    context("a", "autogen"),
    `m v=2 ${NS}`,
  ];
  const { stderr, readings } = await imported(lines, "own");
  expect(stderr).toContain("_internal");
  expect(readings).toEqual([{ topic: "own", time: TIME, value: { v: 2 } }]);
});

it("measurements named after units, such as km/h, are accepted", async () => {
  const units = ["%", "km/h", "°C"];
  const { readings } = await imported(
    units.map((unit) => `${unit} value=1 ${NS}`),
    "units/{measurement}",
  );
  expect(readings.map(({ topic }) => topic).sort()).toEqual(units.map((unit) => `units/${unit}`));
});

it.each([
  ["s", ""],
  ["ms", "000"],
  ["us", "000999"],
])("timestamps that need --precision %s are refused without it", async (unit, fraction) => {
  const lines = [`m v=1 ${SECONDS}${fraction}`];
  expect(await imported(lines, unit)).toEqual(refusal(new RegExp(`line 1: .*--precision ${unit}`)));
  expect((await imported(lines, unit, "--precision", unit)).readings).toMatchObject([{ time: TIME }]);
});

it("nanoseconds are truncated to milliseconds, and points in the same millisecond cause a warning", async () => {
  expect(await imported([`m v=1 ${SECONDS}999999998`, `m v=2 ${SECONDS}999999999`], "fast")).toMatchObject({
    stderr: expect.stringMatching(/line 2: .*one millisecond/),
    readings: [{ time: "2024-01-31T23:59:59.999Z", value: { v: 2 } }],
  });
});

it("a CSV query result is refused, and the error recommends import csv", async () => {
  expect(await imported(["#group,false,false", ",result,table"], "flux")).toEqual(
    refusal(/use jangada import csv/),
  );
});

it("an alarm for silent topics under a wildcard ignores a topic that has only imported readings", async () => {
  await imported([`m v=1 ${NS}`], "retired/1");
  await run(["pub", "retired/2", "1", "--url", node.url]);
  await run(["alarm", "set", "quiet", "retired/+", "--silent", "1h", "--url", node.url]);
  expect(await (await fetch(`${node.url}/metrics`)).text()).toMatch(
    /alarm_watched_topics\{.*"quiet".*\} 1\n/,
  );
});

it.each([
  ["2.x", []],
  ["1.x", ["# DDL", "CREATE DATABASE home WITH NAME autogen", "# DML", context("home", "autogen")]],
])("an empty export of InfluxDB %s is refused with the export's flags to check", async (_, lines) => {
  expect(await imported(lines, "empty/a", "--where", "measurement=energy")).toEqual(
    refusal(/has no readings; .*--engine-path.*-datadir/),
  );
});
