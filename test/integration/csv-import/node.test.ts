/** Tests the commands `import csv`, `import json`, `import ls`, `import export` and `import rm` against a real node. */
import { gzipSync } from "node:zlib";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { jangada, run } from "../cli/in-process.ts";
import { clientOf, minutes } from "../imported-readings/support.ts";
import { importFile, saved } from "./support.ts";

const FIRST_ROWS = "Datum;Stand\n22.01.2025;17,5\n21.01.2025;9\n";
const METER = `${FIRST_ROWS}20.01.2025;7,5\n`;

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.close());

const output = async (line: string): Promise<string> => (await jangada(line, { JANGADA_URL: node.url })).out;
const store: typeof importFile = (content, flags) =>
  importFile(content, `${flags} --zone UTC --url ${node.url}`);

it.each(["ENERGY.Total", "(value)", "phases[1]"])(
  "rerunning a partial import into the field %s adds only the missing values",
  async (field) => {
    const flags = `--topic 'meter/${field}' --rename 'Stand=${field}'`;
    expect((await store(FIRST_ROWS, flags)).stderr).toBe("");
    expect(`${(await store(METER, flags)).stdout}`).toContain(
      "Imported 1 value.\nSkipped 2 values: already imported.",
    );
    const { points } = await new Jangada(node.url).series(`meter/${field}`, {
      field,
      kind: "counter",
      step: "1mo",
      zone: "UTC",
    });
    expect(points[0]).toMatchObject({ count: 3, increase: 10 });
  },
);

it("a dry run or a file with a bad row stores nothing, unless --skip-bad-rows is given", async () => {
  expect(`${(await store(METER, "--topic bad --dry-run")).stdout}`).toContain(
    'line 2: 2025-01-22T00:00:00.000Z bad {"Stand":17.5}',
  );
  const damaged = `${METER}19.01.2025;#REF!`;
  expect(await store(damaged, "--topic bad")).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("line 5"),
  });
  expect(await output("import ls bad")).toBe("");
  const { stdout } = await store(damaged, "--topic bad --skip-bad-rows --json");
  expect(JSON.parse(`${stdout}`)).toMatchObject({ added: 3, badRows: 1 });
});

it("a compressed import from standard input can be listed, exported and removed", async () => {
  await run(`import csv - --topic piped --zone UTC --url ${node.url}`.split(" "), { input: gzipSync(METER) });
  expect(await output("import ls piped")).toMatch(/^piped\t3 readings\t/);
  expect((await output("import export piped")).split("\n")[0]).toBe(
    '{"topic":"piped","time":"2025-01-20T00:00:00.000Z","value":{"Stand":7.5}}',
  );
  expect((await store(METER.replace(";9", ";8"), "--topic piped")).stderr).toContain(
    "jangada import rm piped",
  );
  await output("import rm piped");
  expect(await output("import ls piped")).toBe("");
});

it.each([
  ["kWh", { kWh: 5 }],
  ["phases[1]", { phases: [4, 5, 6] }],
])(
  "an import skips the field %s in periods that already have live readings, unless --overlap keep is given",
  async (field, payload) => {
    await clientOf(node).publish(`both/${field}`, JSON.stringify(payload));
    const { timestamp } = JSON.parse(await output(`history 'both/${field}' --json`));
    const content = `time,a\n${new Date(timestamp).toISOString()},5`;
    const flags = `--topic 'both/${field}' --rename 'a=${field}'`;
    expect(`${(await store(content, flags)).stdout}`).toContain("Skipped 1 value: live readings");
    expect(`${(await store(content, `${flags} --overlap keep`)).stdout}`).toContain("Imported 1 value.");
  },
);

it("importing a file again with another time zone gives a warning, but importing a missing period does not", async () => {
  await store(METER.replace("21.01.2025;9\n", ""), "--topic zones");
  expect((await store(METER, "--topic zones")).stderr).not.toContain("twice");
  const { stderr } = await importFile(METER, `--topic zones --zone Europe/Berlin --url ${node.url}`);
  expect(stderr).toMatch(/Stand for the same period.*twice.*import rm zones/);
});

it("`topics export` includes imported readings", async () => {
  await clientOf(node).imports.add("moved", minutes(0, 2));
  const { stdout } = await run(["topics", "export", "moved", "--url", node.url]);
  expect(String(stdout).match(/"value":/g)).toHaveLength(2);
});

it("readings saved by `import export` can be imported again after they were removed", async () => {
  const { imports } = clientOf(node);
  const nested = {
    E: { in: 1.5, list: [1, { a: null }] },
    "E.in": "007",
    "": true,
    "(value)": 2,
    ["__proto__"]: 3,
  };
  await imports.add("trip/{a}", [...minutes(0, 1, 7), ...minutes(0, 2, nested), ...minutes(2, 3, { E: 1 })]);
  await imports.add("trip/b", minutes(0, 2, "€".repeat(20_000)));
  await imports.add("tripod", minutes(0, 1));
  const exported = await output("import export 'trip/#'");
  await expect(output("import rm 'trip/#'")).rejects.toThrow("6 imported readings of 2 topics; add --yes");
  expect(await output("import export 'trip/#'")).toBe(exported);
  await output("import rm 'trip/#' --yes");
  expect(await output("import ls 'trip/#'")).toBe("");
  expect(await output("import ls tripod")).toContain("1 reading");

  // The import warns only if live readings have an age limit.
  await output("retention set 'trip/#' --age 1d");
  const { stderr } = await run(["import", "json", saved(exported + exported), "--url", node.url]);
  expect(stderr).toContain("--age forever");
  expect(stderr).toContain("also affects 1 other topic");
  expect(await output("import export 'trip/#'")).toBe(exported);
});

it("`import json` reads PowerShell's UTF-16, and applies --topic, --rename and --scale", async () => {
  const line = '\ufeff{"topic":"a","time":"2025-01-20 12:00:00+0100","value":{"E":{"Wh":1500}}}\r\n\r\n';
  const path = saved(Buffer.from(line, "utf16le"));
  await output(`import json '${path}' --topic 'new/{topic}' --scale E.Wh=0.001 --rename E.Wh=kWh`);
  expect(await output("import export new/a")).toBe(
    '{"topic":"new/a","time":"2025-01-20T11:00:00.000Z","value":{"kWh":1.5}}\n',
  );
});

it.each([
  ["is cut off", '{"topic":"a","ti', "one object on each line"],
  ["has no value", '{"topic":"a","time":1737370800000}', "one object on each line"],
  ["has no topic", '{"time":1737370800000,"value":1}', "{topic}"],
  ["has a local time", '{"topic":"a","time":"2025-01-20T11:00:00","value":1}', "the time must be"],
  ["has an impossible date", '{"topic":"a","time":"2025-02-30T11:00:00Z","value":1}', "the time must be"],
  ["has an infinite number", '{"topic":"a","time":1737370800000,"value":1e999}', "too large"],
  ["is too deep", `{"time":1737370800000,"value":${'{"a":'.repeat(200)}1${"}".repeat(201)}`, "nested"],
  ["is too long", "[".repeat(5_000_000), "longer than"],
])("`import json` refuses a line that %s", async (_, line, cause) => {
  const { code, stderr } = await run(["import", "json", saved(`\n${line}`), "--dry-run"]);
  expect(code).toBe(1);
  expect(stderr).toContain("line 2");
  expect(stderr).toContain(cause);
});
