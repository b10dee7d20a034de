/** Tests that every importer keeps the readings that say that there is no value, and that they end a held value. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { run } from "../cli/in-process.ts";
import { importFile, preview, saved } from "./support.ts";

const [ON, LOST, BACK] = ["2025-01-20T12:00:00Z", "2025-01-20T12:30:00Z", "2025-01-22T12:30:00Z"];
const csv = (word: string) => `time,state\n${ON},2000\n${LOST},${word}\n${BACK},0\n`;
const line = (time: string, state: unknown) => JSON.stringify({ time, value: { state } });

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.close());

async function wattHoursAfter(
  topic: string,
  format: string,
  content: string,
  ...flags: string[]
): Promise<number> {
  const outcome = await run([
    "import",
    format,
    saved(content),
    "--topic",
    topic,
    "--url",
    node.url,
    ...flags,
  ]);
  expect(outcome.code, outcome.stderr).toBe(0);
  const { points } = await new Jangada(node.url).series(topic, { field: "state", kind: "state", step: "1y" });
  return points[0]!.integral!;
}

it.each<[string, string, string, ...string[]]>([
  ["Home Assistant", "csv", `entity_id,state,last_changed\nh,2000,${ON}\nh,unavailable,${LOST}\nh,0,${BACK}`],
  ["openHAB", "csv", csv("UNDEF")],
  ["ESPHome, scaled", "csv", csv("nan").replace("2000", "2"), "--scale", "state=1000"],
  ["a logger", "csv", csv("-999"), "--missing=-999"],
  ["JSON lines", "json", [line(ON, 2_000), line(LOST, null), line(BACK, 0)].join("\n")],
  [
    "InfluxDB",
    "influx",
    'W state=2 1737374400\nW state="unknown" 1737376200\nW state=0 1737549000',
    "--precision",
    "s",
    "--scale",
    "state=1000",
  ],
])("a heater's outage in a file of %s counts nothing", async (name, ...file) => {
  expect(await wattHoursAfter(name, ...file)).toBe(1_000);
});

it("an empty cell ends nothing, and a later import can add the outage and then correct it", async () => {
  expect(await wattHoursAfter("again", "csv", csv(""))).toBe(97_000);
  expect(await wattHoursAfter("again", "csv", csv("NULL"))).toBe(1_000);
  expect(await wattHoursAfter("again", "csv", csv("10"))).toBe(1_480);
  expect(await wattHoursAfter("again", "csv", csv("NULL"))).toBe(1_480);
});

it("an export keeps the outage, and importing it twice adds nothing", async () => {
  await wattHoursAfter("moved/from", "csv", csv("n/a"));
  const { stdout } = await run(["import", "export", "moved/from", "--url", node.url]);
  expect(await wattHoursAfter("moved/to", "json", `${stdout}`)).toBe(1_000);
  const again = await importFile(csv("n/a"), `--topic moved/to --url ${node.url} --json`);
  expect(JSON.parse(`${again.stdout}`)).toMatchObject({ added: 0, duplicates: 3 });
});

it("a value wins over a row without one for the same time, and such a row in the future is no error", async () => {
  const file = `time,W\n${ON},-\n${ON},7\n${LOST},8\n${LOST},-\n2099-01-01T00:00Z,-`;
  expect((await preview(file)).map(({ value }) => value)).toEqual([{ W: 7 }, { W: 8 }]);
});
