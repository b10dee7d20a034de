/** Tests the InfluxDB line protocol parser. Some titles cite the public bug report that the case comes from. */
import { expect, it } from "vitest";
import { parseLineProtocol } from "../../../src/cli/import/influx/line-protocol.ts";

/** Parses the text. Returns [line, measurement, tags, fields] for each point, and [line, cause] for each error. */
async function parse(text: string, chunkBytes = 1): Promise<unknown[][]> {
  const bytes = Buffer.from(text);
  async function* chunks(): AsyncGenerator<Buffer> {
    for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes);
  }
  const found: unknown[][] = [];
  await parseLineProtocol(chunks(), {
    point: (line, { measurement, tags, fields }) =>
      found.push([line, measurement, Object.fromEntries(tags), Object.fromEntries(fields)]),
    invalid: (line, cause) => found.push([line, cause]),
    comment: () => undefined,
  });
  return found;
}

it.each([
  ["-1.5", -1.5],
  ["1.2e+06", 1_200_000],
  [".5", 0.5],
  ["-7i", -7],
  ["7u", 7],
  ["18446744073709551615u", "18446744073709551615"],
  ["T", true],
  ["False", false],
  ['""', ""],
  ['"a, b=c 1"', "a, b=c 1"],
  [String.raw`"\"C:\new\\"`, '"C:\\new\\'],
])("parses the field value %s", async (text, value) => {
  expect(await parse(`°C v=${text},w=1 1`)).toEqual([[1, "°C", {}, { v: value, w: 1 }]]);
});

it("the line protocol parser unescapes names (bug reports influxdb 7494, telegraf 4426)", async () => {
  expect(await parse(String.raw`a\ b\,c=d,t\=1=x\ y\,z,path=C:\dir,size=5" f\ \=\,\"=1 1`)).toEqual([
    [1, "a b,c=d", { "t=1": "x y,z", path: "C:\\dir", size: '5"' }, { 'f =,"': 1 }],
  ]);
});

it("the line protocol parser skips comments, DDL statements and blank lines", async () => {
  const text = '# DDL "\r\nCREATE DATABASE a WITH NAME autogen\r\n\r\n  m  v=1  1 \r\n';
  expect(await parse(text)).toEqual([[4, "m", {}, { v: 1 }]]);
});

it.each([
  ["# DML\r", 2],
  ["# DML\r", 100_000],
  ["", 2],
])(
  "a file with CR-only line endings gives an error that names them (header %j, %i points)",
  async (header, count) => {
    expect(await parse(header + "m v=1 1\r".repeat(count), 65_536)).toEqual([
      [1, expect.stringContaining("save the file with LF or CRLF")],
    ]);
  },
);

it("the line protocol parser keeps a carriage return inside a string value", async () => {
  expect(await parse('m v="a\rb" 1')).toEqual([[1, "m", {}, { v: "a\rb" }]]);
});

it("a line break inside a string value is kept, wherever the input is split (bug report influxdb 27589)", async () => {
  const v = "é\n# DML\nm v=1 1\n".repeat(100);
  expect(await parse(`m v="${v}" 1\n`.repeat(600), 4_099)).toEqual(
    Array.from({ length: 600 }, (_, nth) => [1 + 301 * nth, "m", {}, { v }]),
  );
});

it.each([
  ["m v=1", "no timestamp"],
  ["m v=1 2026-01-01", "Unix timestamp"],
  ['m v="open 1', "Unix timestamp"],
  ...["NaN", "1e999", "-1u", "1.5i", "on", "0x10", ""].map((value) => [`m v=${value} 1`, "not a number"]),
  ...["m", "m v=1,5 1", "m,t= v=1 1", "m,t=a,t=b v=1 1", "m,t=a b v=1 1", "m\\ v=1 1"].map((line) => [
    line,
    "expected",
  ]),
])("reports the invalid line %s, and parses the next line", async (line, cause) => {
  expect(await parse(`${line}\nm v="a" 1\n`)).toEqual([
    [1, expect.stringContaining(cause)],
    [2, "m", {}, { v: "a" }],
  ]);
});

it.each([300_000, 2_000_000])("reports and skips an oversized point of %i characters", async (length) => {
  expect(await parse(`m v="${"x".repeat(length)}" 1\nm v=1 1`, 65_536)).toEqual([
    [1, expect.stringContaining("more than")],
    [2, "m", {}, { v: 1 }],
  ]);
});
