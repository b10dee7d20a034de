/** Tests unusual but real ways to write times, types and names, and that one run names all needed flags. */
import { expect, it } from "vitest";
import { run } from "../cli/in-process.ts";
import { importFile, preview, saved } from "./support.ts";

const TIME = "2024-05-20T13:00:00.000Z";
const [COMPOSED, DECOMPOSED] = ["Küche".normalize("NFC"), "Küche".normalize("NFD")];
const dryRun = (format: string, content: string, ...flags: string[]) =>
  run(["import", format, saved(content), "--dry-run", "--json", ...flags]);

it.each([
  "2024-05-20-13:00:00",
  "2024-05-20-13:00",
  "20.05.2024-13:00",
  "20.05.2024-13:00-14:00",
  "2024-05-20-13.00.00.000000",
  "2024-05-20-13-00-00",
  "2024-05-20_13-00-00",
  "2024:05:20 13:00:00",
  "20/May/2024:15:00:00 +0200",
  "May 20, 2024 @ 13:00:00.000",
])("reads the time %s", async (time) => {
  expect(await preview(`time;kWh\n${time};7`, "--zone UTC")).toMatchObject([
    { time: TIME, value: { kWh: 7 } },
  ]);
});

it.each(["01.05.24-12.05.24", "2024-05-20-13:00-14:00"])("does not guess what %s means", async (time) => {
  await expect(preview(`time;kWh\n${TIME};6\n${time};7`, "--zone UTC")).rejects.toThrow("line 3");
});

it.each<[string, string, unknown]>([
  [
    "types in the header",
    `m|measurement,dev|tag,temp|double,time|dateTime:RFC3339\nair,007,1.500,${TIME}`,
    { temp: 1.5 },
  ],
  [
    "ignored columns",
    `dev|TAG,n|Ignored,sent|ignore,temp|double,at|dateTime\n007,5,2020-01-01,7,${TIME}`,
    { temp: 7 },
  ],
  [
    "an ignored column in #datatype",
    `#datatype tag,ignored,long,dateTime:number\ndev,n,temp,x\n007,5,7,1716210000000000000`,
    { temp: 7 },
  ],
  ["defaults", `dev|tag|007,temp|long|7,code|string,time|time\n,,042,${TIME}`, { temp: 7, code: "042" }],
  [
    "number and boolean formats",
    `sep=;\ndev|tag;a|double:,.;b|long:._;c|boolean:ja:nee;d|boolean;time|dateTime\n007;1.234,5;1_000;nee;T;${TIME}`,
    { a: 1_234.5, b: 1_000, c: false, d: true },
  ],
  [
    "#constant, #concat and #timezone",
    "#constant measurement,air\n#constant tag,dev,007\n#concat,dateTime:2006-01-02 15:04,$" +
      "{day} $" +
      "{clock}\n#timezone -0500\nday|ignored,clock|ignored,temp|double\n2024-05-20,08:00,7",
    { temp: 7 },
  ],
])("applies InfluxDB's extended CSV with %s", async (_, content, value) => {
  const readings = await preview(content, "--topic 'home/{dev}'");
  expect(readings.map(({ topic, time, value }) => [topic, time, value])).toEqual([["home/007", TIME, value]]);
});

it.each([
  ["02/01/2006 15:04", "2024-04-03"],
  ["01/02/2006 15:04", "2024-03-04"],
])("takes the order of day and month from the layout %s", async (layout, day) => {
  const readings = await preview(`t|dateTime:${layout},W|double\n03/04/2024 13:00,7`, "--zone UTC");
  expect(readings).toMatchObject([{ time: `${day}T13:00:00.000Z` }]);
});

it("refuses a second annotated table with another time zone", async () => {
  const table = (zone: string) => `#timezone ${zone}\ntime|dateTime,W|double\n2024-05-20 13:00,7\n`;
  await expect(preview(table("+0100") + table("+0200"))).rejects.toThrow(/line 6.*another time zone/);
});

it.each([
  ["csv", `time,room,${DECOMPOSED}\n${TIME},${COMPOSED},1\n2024-05-21T00:00Z,${DECOMPOSED},2`],
  [
    "influx",
    `m,room=${COMPOSED} ${DECOMPOSED}=1 1716210000000000000\nm,room=${DECOMPOSED} ${COMPOSED}=2 1716220000000000000`,
  ],
])("import %s takes two Unicode forms for one name, in the file and in flags", async (format, content) => {
  for (const name of [COMPOSED, DECOMPOSED]) {
    const flags = ["--topic", "{room}", "--where", `room=${name}`, "--field", name, "--scale", `${name}=2`];
    const { stdout, stderr } = await dryRun(format, content, ...flags);
    expect(stderr).toBe("");
    expect(JSON.parse(`${stdout}`).topics).toMatchObject([{ topic: name, fields: [name], readings: 2 }]);
  }
});

it.each([COMPOSED, DECOMPOSED, "한글".normalize("NFD")])(
  "a file with one form of the name %s keeps that form",
  async (name) => {
    const { stdout } = await dryRun("csv", `time,room,W\n${TIME},${name},1`, "--topic", "{room}");
    expect(JSON.parse(`${stdout}`).topics).toMatchObject([{ topic: name }]);
  },
);

it("import json keeps two Unicode forms apart, as the exporting node did, and says so", async () => {
  const lines = [COMPOSED, DECOMPOSED].map((topic) => JSON.stringify({ topic, time: TIME, value: 1 }));
  const { stdout, stderr } = await dryRun("json", lines.join("\n"));
  expect(JSON.parse(`${stdout}`).topics).toHaveLength(2);
  expect(stderr).toContain("two Unicode forms");
});

it("one run names every flag that a file needs, and they are enough", async () => {
  const rows = ["a;1,234", "b;2,345", "a;3,456", "a;broken"].map((rest) => `03/04/2025 12:00;${rest}`);
  const file = `time;room;kWh\n${rows.join("\n")}`;
  const { code, stderr } = await run(["import", "csv", saved(file)]);
  expect(code).toBe(2);
  expect(stderr).toContain("7 problems");
  for (const flag of [
    "needs --topic",
    "--decimal",
    "--time-format",
    "--zone",
    "{room}",
    "--duplicates",
    "--skip-bad-rows",
  ])
    expect(stderr).toContain(flag);
  const flags =
    "--topic '{room}' --decimal comma --time-format dmy --zone UTC --duplicates last --skip-bad-rows";
  expect(await preview(file, flags)).toHaveLength(2);
});

it("a guess for one flag does not make others seem needed", async () => {
  const repeatedHour = "time,W\n2024-10-27 02:00,1\n2024-10-27 02:00,2";
  const twoSensors = `time,room,W\n${TIME},a,1\n${TIME},b,2`;
  for (const file of [repeatedHour, twoSensors]) {
    const { code, stderr } = await importFile(file, "--dry-run");
    expect([code, stderr]).toEqual([2, expect.not.stringContaining("--duplicates")]);
  }
});

it("the flags that several files need are named once, each with a file", async () => {
  const files = ["time,W\n2024-05-20 13:00,1", "time,W\n2024-05-21 13:00,1", `time;V\n${TIME};1,234`];
  const paths = files.map((content, at) => saved(content, `${at}.csv`));
  const { stderr } = await run(["import", "csv", ...paths, "--topic", "t", "--dry-run"]);
  expect(stderr).toMatch(/2 problems:\n.*0\.csv.*--zone.*\n.*2\.csv.*--decimal/);
});
