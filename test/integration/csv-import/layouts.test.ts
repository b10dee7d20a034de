/** Tests how `import csv` reads the layouts of real exports, and which files it refuses. All values are made up. */
import { gzipSync } from "node:zlib";
import { expect, it } from "vitest";
import { importFile, preview } from "./support.ts";

const BERLIN = "--zone Europe/Berlin";
const NOON = "2025-01-20T11:00:00.000Z";
const LATER = "2025-01-21T11:00:00.000Z";
const ENTITIES = `entity_id,state,last_changed\ngas,unavailable,${LATER}\ngas,7.5,${NOON}\nattic,3,${LATER}`;

it.each<[string, string, string, unknown]>([
  ["the time in the last column, and one of two sensors", ENTITIES, "--where entity_id=gas", { state: 7.5 }],
  [
    "quoted numbers, and a dot in a name",
    '"time","m3.last"\n"2025-01-20T12:00+01:00","7.5"',
    "",
    { "m3.last": 7.5 },
  ],
  [
    "a utility export with one row per register",
    '\ufeffFrom (date);From (time);Until (date);Until (time);EAN;Register;Volume\r\n20-01-2025;12:00:00;20-01-2025;12:15:00;="0042";In;7,5\r\n20-01-2025;12:00:00;20-01-2025;12:15:00;="0042";Out;1,0\r\n',
    `${BERLIN} --rename 'Volume={Register}'`,
    { In: 7.5, Out: 1 },
  ],
  [
    "header rows with titles, types and units",
    "sep=;\nRoof|v1\n\n;991;991\n;Total;Now\n;Counter;Analog\ndd.MM.yy HH:mm;kWh;kW\n20.01.25 12:00;7,5;NaN\n21.01.25 12:00;-;---",
    BERLIN,
    { Total: 7.5 },
  ],
  ["tabs, with an empty first column name", "\ta\tb\n2025-01-20 12:00\t\t7", BERLIN, { b: 7 }],
  ["the zone in the header", "Time (UTC),Wh\n2025-01-20 11:00,7", "", { Wh: 7 }],
  ["a wrong zone in the header", "Time UTC,Wh\n2025-01-20 12:00,7", `${BERLIN} --force-zone`, { Wh: 7 }],
  ["compact dates without a header", "20250120,7.5", "--zone UTC-11", { column2: 7.5 }],
  [
    "dates above the header",
    `Point;From;To\n42;01/01/2025;31/01/2025\nHorodate;Valeur\n${NOON};7`,
    "",
    { Valeur: 7 },
  ],
  ["a start and an end", `Use (kWh), Start, End\n0.507, ${NOON}, ${LATER}`, "", { "Use (kWh)": 0.507 }],
  [
    "an address block, currency amounts and a total row",
    'Address,"1 Road, Town"\nAccount,42\n\nTYPE,DATE,START TIME,END TIME,USAGE,COST,NOTES\nGas,1/20/2025,12:00,12:59,7,$0.25,\nTotal,,,,7,$0.25,\nThank you',
    BERLIN,
    { USAGE: 7, COST: 0.25 },
  ],
  [
    "InfluxDB 2 tables with different columns",
    `#group,false,false,true,false,false,true\n,result,table,_start,_time,_value,_field\n,,0,${LATER},${NOON},7.5,kWh\n\n#default,_result\n,result,table,_field,_value,_time\n,,1,mode,eco,${NOON}`,
    "",
    { kWh: 7.5, mode: "eco" },
  ],
  [
    "a weather station export",
    "STATIONS_ID;MESS_DATUM;TT;RF;eor\n  42;2025012011;  -1.5;-999.0;eor",
    "--zone UTC --missing=-999",
    { TT: -1.5 },
  ],
  ["an Arduino logger's unpadded date and time", "date,time,lux\n2025/1/20,12:0:0,7", BERLIN, { lux: 7 }],
  ["the row numbers of R's write.csv", `"","time","W"\n"2",${NOON},7\n"1",${LATER},NA`, "", { W: 7 }],
  [
    "the row names of R's write.table",
    `"time (UTC)"\t"W"\n"a"\t2025-01-20 11:00\t7\n"time (UTC)"\t"W"\n"b"\t${LATER}\tNA`,
    "",
    { W: 7 },
  ],
  ["R's row numbers, a date and a time", `"date";"time";"W"\n"1";2025-01-20;"12:00";7,5`, BERLIN, { W: 7.5 }],
  [
    "R's row names, once a spreadsheet has padded the header",
    `time,V,W,\n1,${NOON},230,7`,
    "",
    { V: 230, W: 7 },
  ],
  [
    "R's row names, if the first row lacks its last value",
    `time,V,W\n1,${LATER},,\n2,${NOON},230,7`,
    "",
    { V: 230, W: 7 },
  ],
  ["a weekday before the date, and separators at the end", `Day,Date,W,\nMon,${NOON},7,`, "", { W: 7 }],
  ["the index of pandas", `,time,W\n0,${NOON},7`, "", { W: 7 }],
  ["row numbers that a flag asks for", `,time,W\n3,${NOON},7`, "--rename column1=n", { n: 3, W: 7 }],
  ["an unnamed column that has the only values", `,time\n3,${NOON}`, "", { column1: 3 }],
  ["a column for each part of the time", "Year,Month,Day,Hour,Minute,W\n2025,1,20,12,0,7", BERLIN, { W: 7 }],
  ["a value that resembles a Unix time", `Wh,when\n1737370800,${NOON}`, "", { Wh: 1737370800 }],
  [
    "the output of jangada series",
    `topic,field,time,count,mean\na/b,W,${NOON},2,7`,
    "--topic '{topic}' --field mean --rename 'mean={field}'",
    { W: 7 },
  ],
  [
    "states, text and units",
    `time,door,mode,T\n${NOON},open,eco,−3.5 °C`,
    "--text mode",
    { door: "open", mode: "eco", T: -3.5 },
  ],
  ["repeated names and rows", `time,W,W\n${NOON},1,2\ntime,W,W\n${NOON},1,2`, "", { W: 1, "W 2": 2 }],
  ["a corrected value", `time,W\n${NOON},1\n${NOON},2`, "--duplicates last", { W: 2 }],
  ["the first of two values", `time,W\n${NOON},1\n${NOON},2`, "--duplicates first", { W: 1 }],
  [
    "nested fields",
    `time,a,b,c\n${NOON},1,2,x3`,
    "--rename a=E.In --rename b=E.Out --ignore c",
    { E: { In: 1, Out: 2 } },
  ],
  ["Wh as kWh", `time,Wh,V\n${NOON},9,230`, "--scale Wh=0.001 --rename Wh=kWh", { kWh: 0.009, V: 230 }],
  ["a plain value", `time,a,b\n${NOON},1,2`, "--field b --rename 'b=(value)'", 2],
  ["a column named __proto__", `time,__proto__\n${NOON},1`, "", { ["__proto__"]: 1 }],
  [
    "a file whose whole format is given by flags",
    `a~b~c\nx~y~z\n${LATER}~${NOON}~1.234`,
    "--separator '~' --header 1 --time b --decimal comma --skip-bad-rows",
    { c: 1234 },
  ],
])("reads %s", async (_, content, flags, value) => {
  const readings = await preview(content, flags);
  // Some files have a later row that says that there is no value.
  const hasValue = ({ value }: { value: unknown }) =>
    !/:(?:null|"unavailable")}$/.test(JSON.stringify(value));
  expect(readings.filter(hasValue).map((reading) => [reading.time, reading.value])).toEqual([[NOON, value]]);
});

it.each<[string, [number, number], string, object, RegExp | null]>([
  ["a meter", [10500, 10512], "", { column1: 10500, W: 7 }, /is stored as column1; .* --ignore column1/],
  ["a meter that starts at 0", [0, 12], "", { column1: 0, W: 7 }, /is stored as column1/],
  ["row numbers", [0, 1], "", { W: 7 }, /is left out as row numbers; .* --rename column1=NAME/],
  ["row numbers, of which --where selects one", [2, 1], "--where W=7", { W: 7 }, /is left out/],
  ["row numbers that a flag ignores", [40, 52], "--ignore column1", { W: 7 }, null],
  ["a meter that a flag names", [0, 1], "--rename column1=Wh", { Wh: 0, W: 7 }, null],
])("says how it reads an unnamed first column with %s", async (_, [first, second], flags, value, warning) => {
  const content = `,time,W\n${first},${NOON},7\n${second},${LATER},8`;
  const { stdout, stderr } = await importFile(content, `${flags} --dry-run --json`);
  expect(JSON.parse(stdout.toString()).first[0].value).toEqual(value);
  if (warning === null) expect(stderr).not.toContain("first column");
  else expect(stderr).toMatch(warning);
});

it.each([
  ["Jan 20, 2025, 12:00\u202fPM", BERLIN],
  ["1/20/2025 12:00 AM", "--zone UTC-11"],
  ["19.01.2025 24:00", "--zone UTC-11"],
  ["20. Januar 2025 12:00", BERLIN],
  ["Mon, 20 Jan 2025 11:00:00 GMT", ""],
  ["2025-01-20 03:00:00 PST", BERLIN],
  ["2025-01-20 16:45", "--zone Asia/Kathmandu"],
  ["20.01.2025 12:00-12:15", BERLIN],
  ["2025-01-20 12:00 to 2025-01-20 13:00", BERLIN],
  ["20/01/25 12:00", `${BERLIN} --time-format dmy`],
  ["20250120T110000Z", ""],
  ["202501201200", BERLIN],
  ["1737370800", BERLIN],
  ["2025/1/20 12:0:0", BERLIN],
  ["2025/1/20 (Monday) 12:0:0", BERLIN],
  ["1737370800000000123", ""],
  ["45677,5", `${BERLIN} --time-format excel`],
])("a CSV import parses the timestamp %s", async (time, flags) => {
  expect(await preview(`time;W\n${time};1`, flags)).toMatchObject([{ time: NOON }]);
});

it("a --topic template can use a column and the field name", async () => {
  expect(await preview(ENTITIES, "--topic 'home/{entity_id}/{field}'")).toMatchObject([
    { topic: "home/gas/state", value: { state: "unavailable" } },
    { topic: "home/gas/state" },
    { topic: "home/attic/state" },
  ]);
});

it("a CSV import reads Home Assistant's history of a thermostat and a meter", async () => {
  const content = `entity_id,state,last_changed,current_temperature,hvac_action
hall,heat,${NOON},19.5,heating
hall,off,${LATER},21,idle
gas,7.5,${NOON}`;
  expect((await preview(content, "--topic '{entity_id}'")).map(({ value }) => value)).toEqual([
    { state: "heat", current_temperature: 19.5 },
    { state: "off", current_temperature: 21 },
    { state: 7.5 },
  ]);
});

it.each([
  ["in another order", `last_changed,state,entity_id\n${NOON},heat,hall\n${LATER},unavailable,hall`],
  ["after row numbers", `,entity_id,state,last_changed\n0,hall,heat,${NOON}\n1,hall,unavailable,${LATER}`],
])("a CSV import keeps the states of Home Assistant's history with its columns %s", async (_, content) => {
  expect((await preview(content, "--topic '{entity_id}'")).map(({ value }) => value)).toEqual([
    { state: "heat" },
    { state: "unavailable" },
  ]);
});

it("a file is decoded with the given --encoding", async () => {
  const content = Buffer.from(`time;Zu\xbfycie\n${NOON};7`, "latin1");
  expect(await preview(content, "--encoding windows-1250")).toMatchObject([{ value: { Zużycie: 7 } }]);
});

it("with --interval-end, a reading is stored one second before its time, also across a DST change", async () => {
  const content = "end,Wh\n2024-03-31 03:00,1\n2024-10-27 02:00,2\n2024-10-27 02:00,3\n2024-10-31 24:00,4";
  expect((await preview(content, `${BERLIN} --interval-end`)).map(({ time }) => time)).toEqual([
    "2024-03-31T00:59:59.000Z",
    "2024-10-26T23:59:59.000Z",
    "2024-10-27T00:59:59.000Z",
    "2024-10-31T22:59:59.000Z",
  ]);
});

it.each([
  ["--interval-end", `Horodate;Valeur\n${NOON};7`],
  ["--interval-end", `Hour Ending;kWh\n${NOON};7`],
  ["--missing=-999.0", `time;T\n${NOON};-7.5\n${LATER};-999.0`],
])(
  "a CSV import suggests %s when the file seems to need it, and stops once the flag is given",
  async (flag, content) => {
    expect((await importFile(content, "--dry-run")).stderr).toContain(flag);
    expect((await importFile(content, `--dry-run ${flag}`)).stderr).toBe("");
  },
);

it("a CSV import does not mistake -999 for a missing value when the other numbers are similar", async () => {
  expect((await importFile(`time;W\n${NOON};-870\n${LATER};-999`, "--dry-run")).stderr).toBe("");
});

it("the date format and decimal mark are detected even if only the last row shows them", async () => {
  const content = `time;W;room\n${"02/01/2025;1.234;a\n".repeat(1_000)}02/13/2025;0,5;€`;
  expect(await preview(content, "--zone UTC --topic '{room}'")).toMatchObject([
    { time: "2025-02-01T00:00:00.000Z", value: { W: 1234 } },
    { topic: "€" },
  ]);
});

it.each([
  ["oldest first", "01:30 02:00 02:30 02:00 02:30 03:00", "23:30 00:00 00:30 01:00 01:30 02:00"],
  ["newest first", "03:00 02:30 02:00 02:30 02:00 01:30", "02:00 01:30 01:00 00:30 00:00 23:30"],
  ["hourly", "01:00 02:00 02:00 03:00", "23:00 00:00 01:00 02:00"],
  ["sorted by local time", "02:00 02:00 02:30 02:30", "00:00 01:00 00:30 01:30"],
  ["present only once", "01:00 02:00 03:00", "23:00 00:00 02:00"],
])(
  "a CSV import tells apart the two occurrences of the repeated DST hour when the rows are %s",
  async (_, local, utc) => {
    const rows = local.split(" ").map((clock, at) => `2024-10-27 ${clock},${at}`);
    const readings = await preview(`time,W\n${rows.join("\n")}`, BERLIN);
    expect(readings.map(({ time }) => time.slice(11, 16)).join(" ")).toBe(utc);
  },
);

it("a date whose midnight is skipped by DST is stored at the day's first instant", async () => {
  expect(await preview("date,W\n2024-09-08,1", "--zone America/Santiago")).toMatchObject([
    { time: "2024-09-08T04:00:00.000Z" },
  ]);
});

const hours = (name: (hour: number) => string): string =>
  `date,${Array.from({ length: 24 }, (_, hour) => name(hour))}\n2025-01-20${",1".repeat(24)}`;

it.each<[string, string | Buffer, string, RegExp]>([
  [
    "dates that could be day first or month first",
    "date,W\n01/01/2025,1\n02/01/2025,2",
    BERLIN,
    /line 3.*--time-format dmy for 02 Jan.*mdy/,
  ],
  ["dates that could be day first or year first", "date,W\n20/01/25,1", BERLIN, /--time-format ymd.*dmy/],
  [
    "a mix of day-first and month-first dates",
    "date,W\n20/01/2025,1\n01/21/2025,2",
    BERLIN,
    /different formats.*line 2.*line 3/,
  ],
  ["local times without a zone", "date,W\n2025-01-20,1", "", /--zone/],
  ["an abbreviation as the zone", "date,W\n2025-01-20,1", "--zone CET", /IANA/],
  ["a zone that contradicts the header", "Time UTC,W\n2025-01-20 11:00,1", BERLIN, /in UTC.*--force-zone/],
  [
    "a time that could end in an interval or an offset",
    `time,W\n${NOON},1\n2025-01-20 04:00-05:00,1`,
    BERLIN,
    /line 3/,
  ],
  ["the hour skipped in spring", "time,W\n2025-03-30 02:30,1", BERLIN, /line 2.*does not exist/],
  [
    "the repeated DST hour three times",
    `time,W\n${"2024-10-27 02:00,1\n".repeat(3)}`,
    BERLIN,
    /occurs twice/,
  ],
  ["an impossible date", `time,W\n2025-02-30,1\n${NOON},1`, BERLIN, /line 2.*not a valid date/],
  ["a date in 1970, from an unset clock", "time,W\n1970-01-02,1", BERLIN, /line 2.*before March 1973/],
  ["a future date", "time,W\n2999-01-01,1", BERLIN, /line 2.*future/],
  ["Excel serial dates without --time-format", "time,W\n45677.5,1", BERLIN, /--time-format excel/],
  ["two time columns", `read,sent,W\n${NOON},${LATER},1`, "", /read, sent.*--time/],
  ["a time of day that may be a value", "date,sunrise,W\n2025-01-20,08:05,1", BERLIN, /--time sunrise/],
  ["an ambiguous comma", `time;W\n${NOON};1,234`, "", /line 2.*--decimal/],
  ["both decimal marks", `time;W\n${NOON};1.5\n${LATER};1,5`, "", /line 3.*--decimal/],
  ["an unquoted decimal comma", `time,W\n${NOON},1,5`, "", /line 2.*3 cells/],
  ["a row that lacks a cell", `time,a,b\n${NOON},1,2\n${LATER},2`, "", /line 3.*2 cells/],
  ["a column with mixed units", `time,P\n${NOON},900 W\n${LATER},1.2 kW`, "", /line 3.*another unit/],
  [
    "a typo after a multi-line cell, with the right line number",
    `time,W,note\r\n${NOON},1,"a\r\nb"\r\n\r\n${LATER},1O4,`,
    "",
    /line 5: 1O4/,
  ],
  ["an unclosed quotation mark", `time,W\n${NOON},1\n${LATER},"2\n`, "", /line 3.*quotation/],
  ["two sensors for one topic", ENTITIES, "", /--topic 't\/\{entity_id\}'.*--where entity_id=gas/],
  ["two numbered sensors for one topic", `time,sensor_id,W\n${NOON},1,5\n${LATER},2,6`, "", /\{sensor_id\}/],
  [
    "a table for each sensor",
    `Attic\ntime,W\n${NOON},1\nCellar\ntime,W\n${LATER},2`,
    "",
    /line 4.*another sensor/,
  ],
  ["two values for one time", `time,W\n${NOON},1\n${NOON},2`, "", /lines 2 and 3.*--duplicates/],
  [
    "a cell that puts a wildcard into the topic",
    `time,room,W\n${NOON},#1,1`,
    "--topic '{room}'",
    /line 2.*not a topic name/,
  ],
  ["fields that overwrite each other", `time,a,b\n${NOON},1,2`, "--rename 'a=(value)'", /overwrite/],
  ["a misspelt column", `time,kWh\n${NOON},1`, "--rename kwh=E", /kwh; the rows have kWh/],
  ["a --where that matches no row", ENTITIES, "--where entity_id=oil", /--where/],
  ["a column for each hour", hours((hour) => `${hour}:00`), BERLIN, /one column for each time/],
  ["numbered hours", hours((hour) => `H${hour}`), BERLIN, /one column for each time/],
  ["the NEM12 meter format", `200,42,E1\n300,20250120${",0.5".repeat(48)},A`, BERLIN, /NEM12/],
  ["two unrelated tables", `time,W\n${NOON},1\n${LATER},2\nV,date\n1,${NOON}\n2,${LATER}`, "", /--header 4/],
  ["a --scale factor with a comma", `time,W\n${NOON},1`, "--scale W=0,001", /NAME=FACTOR/],
  ["a --scale for a misspelt column", `time,W\n${NOON},1`, "--scale w=2", /--scale.*the rows have W/],
  ["a --scale for a column of states", `time,W\n${NOON},on`, "--scale W=2", /line 2.*cannot multiply "on"/],
  ["an unknown encoding", ENTITIES, "--encoding ansi", /--encoding: ansi is unknown/],
  ["JSON lines", `{"topic":"a","time":"${NOON}","value":1}`, "", /import json/],
  ["an Excel workbook", "PK\x03\x04", "", /save it as CSV/],
  ["a truncated gzip file", gzipSync(ENTITIES).subarray(0, 40), "", /cannot be read/],
  ["an empty file", "", "", /no row/],
])("refuses %s", async (_, content, flags, message) => {
  await expect(preview(content, flags)).rejects.toThrow(message);
});

it("reads minutes and seconds without a leading zero as units, not tens", async () => {
  const readings = await preview("time,W\n2025/1/20 9:4:30,1\n2025/1/20 9:40:3,2", "--zone UTC");
  expect(readings.map(({ time }) => time.slice(11, 19))).toEqual(["09:04:30", "09:40:03"]);
});

it("refuses a row with a cell too many, instead of taking its first cell for a row name", async () => {
  await expect(preview(`n,time,W\n1,${NOON},7,5`)).rejects.toThrow("the row has 4 cells");
});

it("reads each table of InfluxDB's annotated CSV with its own types and defaults", async () => {
  const table = (type: string, field: string, value: string, fallback = "") =>
    `#group,false,false,false,false,true\n#datatype,string,long,dateTime:RFC3339,${type},string\n#default,_result,,,${fallback},\n,result,table,_time,_value,_field\n,,0,${NOON},${value},${field}\n`;
  const tables = [
    table("string", "badge", "0042"),
    table("string", "mode", "none"),
    table("double", "kWh", "1.234"),
    table("long", "pulses", "9007199254740993"),
    table("long", "count", "", "5"),
    table("boolean", "isOn", "true"),
  ];
  const value = { badge: "0042", mode: "none", kWh: 1.234, pulses: "9007199254740993", count: 5, isOn: true };
  expect(await preview(tables.join("\n"))).toMatchObject([{ time: NOON, value }]);
});

it.each([
  "#group,false,false,true,false,false\n#datatype,long,dateTime:RFC3339,string,string,double\n,table,_time,room,code,T\n,0,",
  "#datatype dateTime:RFC3339,tag,string,double\ntime,room,code,T\n",
])("takes a tag with digits in annotated CSV number %# for a label, not a value", async (head) => {
  const readings = await preview(`${head}${NOON},012,03,7.5`);
  expect(readings.map(({ value }) => value)).toEqual([{ code: "03", T: 7.5 }]);
});
