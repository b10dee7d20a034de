/** Tests importing several files with one command. */
import { expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { run } from "../cli/in-process.ts";
import { saved } from "./support.ts";

const at = (hour: number) => `2025-01-20T${hour}:00:00.000Z`;
const csv = (...rows: [hour: number, value: number | string][]) =>
  ["time,W", ...rows.map(([hour, value]) => `${at(hour)},${value}`)].join("\n");

/** Imports the contents as the files a, b, c and so on. The output has their names without the directory. */
async function importAll(contents: string[], flags = ["--dry-run"], format = "csv") {
  const paths = contents.map((content, nth) => saved(content, "abcd"[nth]));
  const { code, stdout, stderr } = await run(["import", format, ...paths, "--topic", "t", ...flags]);
  const short = (text: string) => paths.reduce((it, path) => it.replaceAll(path, path.slice(-1)), text);
  return { code, stdout: short(String(stdout)), stderr: short(stderr) };
}

it("files in different formats that overlap are imported together, or not at all if one has a bad row", async () => {
  const { url } = await autoClose(startTestNode());
  const files = [csv([12, 3], [13, 4]), `W;time\n1,5;${at(10)}\n3;${at(12)}`];
  const exported = async () =>
    String((await run(["import", "export", "t", "--url", url])).stdout).match(/"W":[\d.]+/g);
  const refused = await importAll([...files, csv([14, 5], [15, "5x5"])], ["--url", url]);
  expect([refused.code, refused.stderr, await exported()]).toEqual([
    1,
    expect.stringContaining("c: line 3: "),
    null,
  ]);
  expect((await importAll(files, ["--url", url])).code).toBe(0);
  expect(await exported()).toEqual(['"W":1.5', '"W":3', '"W":4']);
});

it("a dry run names each row's file, and describes files that are read alike once", async () => {
  const { stdout } = await importAll([csv([10, 1]), csv([11, 2]), `time;W\n\n${at(12)};3`]);
  expect(stdout).toMatch(
    /^a and 1 other file:\n.* {2}separator: comma\n.*\nc:\n.* {2}separator: semicolon\n/s,
  );
  expect(stdout).toContain(`b: line 2: ${at(11)} t {"W":2}\nc: line 3: ${at(12)} t {"W":3}`);
});

it("different values for one time name both files, and --duplicates last takes the later file's", async () => {
  const files = [csv([10, 1], [11, 2]), csv([11, 9])];
  expect((await importAll(files)).stderr).toContain("a: line 3 and b: line 2 have different values");
  expect((await importAll(files, ["--dry-run", "--duplicates", "last"])).stdout).toContain(
    `${at(11)} t {"W":9}`,
  );
});

it.each([
  ["b: line 2: the date 03/04/2025 is ambiguous", "time,W\n03/04/2025,1"],
  ["b: line 2: a quotation mark is not closed", `time,W\n${at(11)},"1`],
])("an error in one file names it: %s", async (error, content) => {
  expect((await importAll([csv([10, 1]), content])).stderr).toContain(error);
});

it("a file without rows is skipped with a warning, and the import fails if all are", async () => {
  const skipped = expect.stringMatching(/b is skipped: found no row.*\n.*c is skipped/);
  expect(await importAll([csv([10, 1]), csv(), ""])).toMatchObject({ code: 0, stderr: skipped });
  expect((await importAll([csv(), ""])).stderr).toContain("the files have no readings");
});

it("files whose times alternate get a warning, but not a file that fills another's gap", async () => {
  const mixed = await importAll([csv([10, 1], [12, 1], [14, 1]), csv([11, 2], [13, 2])]);
  expect(mixed.stderr).toContain("a and b have W for the same period at other times");
  expect((await importAll([csv([10, 1], [14, 1]), csv([11, 2], [13, 2])])).stderr).toBe("");
});

it.each([
  ["influx", `m W=1 ${Date.parse(at(10))}000000`, `m W=2 ${Date.parse(at(11))}000000`],
  ["json", `{"time":"${at(10)}","value":{"W":1}}`, `{"time":"${at(11)}","value":{"W":2}}`],
])("import %s takes several files too", async (format, ...files) => {
  expect((await importAll(files, ["--dry-run"], format)).stdout).toContain("t: 2 readings");
});
