/** Tests that commands find the node that runs in the current folder, and that they warn about ambiguous input. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { resolveNodeTarget } from "../../../src/cli/remote/select-node.ts";
import { run } from "./in-process.ts";
import { emptyFolder } from "./pseudo-terminal.ts";
import { json, node, outcomeOf, saying, start } from "./support.ts";

function enter(folder: string): void {
  const before = process.cwd();
  process.chdir(folder);
  onTestFinished(() => process.chdir(before));
}

it("commands run in a node's folder find that node even on a non-default port", async () => {
  enter(emptyFolder());
  const child = start(["serve", "--mqtt-port=0", "--http-port=0", "--retention-age=3600"]);
  const ended = new Promise((resolve) => child.on("exit", resolve));
  onTestFinished(async () => void (child.kill() && (await ended)));
  expect(await saying(child.stdout, '"ready"')).toContain("is read as 3600 milliseconds");
  // Check the target port first, so that the commands below cannot reach an unrelated node on the default port.
  expect((await resolveNodeTarget({})).base.port).not.toBe("8080");
  expect(await outcomeOf(start(["user", "add", "ann"]))).toMatchObject({ code: 0 });
  expect(String((await run(["user", "ls"])).stdout)).toMatch(/^ann\t/);
  const env = { JANGADA_HTTP_PORT: "0", JANGADA_MQTT_PORT: "0", JANGADA_RETENTION_AGE: "6M" };
  const findings = String((await run(["doctor"], { env })).stdout);
  expect(findings).toMatch(/^hm {2}variable JANGADA_RETENTION_AGE: "6M" is read with M as minutes/);
  expect(findings).toMatch(/lead/);
});

it("an address in admin.json is ignored if it is stale or belongs to another machine", async () => {
  enter(emptyFolder());
  mkdirSync("data");
  const here = new URL((await node(() => undefined)).url).host;
  for (const [http, mqtt, used] of [
    [here, here, here],
    [`127.0.0.1:${await freePort()}`, here, "127.0.0.1:8080"],
    [here, "broker.invalid:1883", "127.0.0.1:8080"],
  ]) {
    writeFileSync("data/admin.json", JSON.stringify({ secret: "s", http, mqtt }));
    expect((await resolveNodeTarget({})).base.host).toBe(used);
  }
});

it("topics create warns that a duration without a unit is read as milliseconds", async () => {
  const { url, seen } = await node((_request, response) => json(response, 201, {}));
  const { stderr } = await run(["topics", "create", "t", "--retention-age=3600", "--url", url]);
  expect(stderr).toContain('warning: flag --retention-age: "3600" is read as 3600 milliseconds');
  expect(JSON.parse(String(seen[0]?.body)).retention).toEqual({ ageMs: 3_600 });
});

async function published(text: string, ...flags: string[]) {
  const { url, seen } = await node((_request, response) =>
    json(response, 201, { count: 1, firstId: "1", lastId: "1" }),
  );
  const file = join(emptyFolder(), "lines");
  writeFileSync(file, text);
  const { stderr } = await run(["pub", "t", "--file", file, "--url", url, ...flags]);
  return { stderr, bodies: seen.map(({ body }) => String(body)) };
}

it.each([
  [JSON.stringify([{ a: 1 }, { a: 2 }], null, 2), "jq -c '.[]'"],
  ['\ufeff\r\n[{\r\n"a": 1\r\n}]', "jq -c '.[]'"],
  ['[{"a":1},\n{"a":2}]', "jq -c '.[]'"],
  ['{\n  "a": 1\n}\n{\n  "a": 2\n}\n', "jq -c . "],
  ['{ "a": 1,\n  "b": 2 }', "jq -c . "],
])("pub refuses pretty-printed JSON and suggests jq: %j", async (text, remedy) => {
  for (const flag of ["--ndjson", "--records"])
    expect(await published(text, flag)).toEqual({ stderr: expect.stringContaining(remedy), bodies: [] });
});

it.each([
  ['[1,2]\n["a",{}]\n', []],
  ["[info] began,\n{\n", []],
  ["[\n]\n", ["--skip", "0"]],
])(
  "pub --ndjson publishes the lines of %j without refusing them as pretty-printed JSON",
  async (text, flags) => {
    expect(await published(text, "--ndjson", ...flags)).toEqual({ stderr: "", bodies: [text] });
  },
);
