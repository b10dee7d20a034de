/** Tests that no value is stored twice, even when imports overlap each other or live readings. */
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import { MessageReader } from "../../../src/replica/reading/message-reader.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { read } from "../clients/reading.ts";
import { post } from "../edges/stage.ts";
import { clientOf, minutes, START_MS } from "./support.ts";

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.close());

it("an import that repeats or overlaps earlier ones adds only the missing readings", async () => {
  const { imports } = clientOf(node);
  await imports.add("gaps", [...minutes(50, 60), ...minutes(10, 20)]);
  expect(await imports.add("gaps", minutes(10, 20))).toMatchObject({ added: 0, duplicates: 10 });
  expect(await imports.add("gaps", minutes(0, 70))).toMatchObject({ added: 50, duplicates: 20 });
  expect((await read(imports.read("gaps"))).sort((a, b) => a.time - b.time)).toEqual(minutes(0, 70));
});

it("importing a timestamp again adds new fields, keeps existing values and reports the conflict", async () => {
  const { imports } = clientOf(node);
  const first = { E: { total: 1, phases: [1, 2] }, volts: null };
  await imports.add("fields", minutes(0, 1, first));
  const second = { none: null, E: { total: 2, phases: [1, 2], today: 3 }, "E.total": 4, volts: 0 };
  expect(await imports.add("fields", [...minutes(0, 1, second), ...minutes(0, 1, { volts: 0 })])).toEqual({
    readings: 1,
    added: 4,
    duplicates: 2,
    conflicts: 1,
    overlapping: 0,
    firstConflict: { time: START_MS, field: "E.total" },
  });
  expect((await read(imports.read("fields"))).map(({ value }) => value)).toEqual([
    first,
    { none: null, E: { today: 3 }, "E.total": 4, volts: 0 },
  ]);
});

it("corrected values can be imported after the wrong ones are removed", async () => {
  const { imports } = clientOf(node);
  await imports.add("again", minutes(0, 3, 1));
  expect(await imports.add("again", minutes(0, 3, 2))).toMatchObject({ conflicts: 3 });
  await imports.delete("again");
  await imports.add("again", minutes(0, 3, 2));
  expect(await read(imports.read("again"))).toEqual(minutes(0, 3, 2));
});

it("an import skips values where live readings exist, but fills in missing periods and other fields", async () => {
  const { imports } = clientOf(node);
  for (const minute of [100, 110, 120, 300, 360]) {
    const time = START_MS + minute * 60_000 + 700;
    await post(node, "both", '{"kWh":1}', { "jangada-user-property": `jangada-time=${time}` });
  }
  expect(await imports.add("both", minutes(330, 331))).toMatchObject({ overlapping: 1 });
  const exported = minutes(0, 400, { kWh: 1, volts: 230 });
  expect(await imports.add("both", exported)).toMatchObject({ overlapping: 21 + 61, added: 800 - 82 });
  expect(await imports.add("both", exported, { overlap: "keep" })).toMatchObject({ added: 82 });
});

it("an import checks overlap with a live reading by its storage time if the reading has no timestamp", async () => {
  const { timestamp } = (await (await post(node, "plain", "ON")).json()) as { timestamp: number };
  const readings = [timestamp - 60_000, timestamp + 40].map((time) => ({ time, value: "ON" }));
  expect(await clientOf(node).imports.add("plain", readings)).toMatchObject({ added: 1, overlapping: 1 });
});

it("a long import is split into requests, and appending to it does not reread the stored readings", async () => {
  const { imports } = clientOf(node);
  expect(await imports.add("long", minutes(0, 5_100))).toMatchObject({ readings: 5_100 });
  const history = vi.spyOn(MessageReader.prototype, "history");
  onTestFinished(() => history.mockRestore());
  await imports.add("long", minutes(5_100, 5_200));
  expect(history).not.toHaveBeenCalled();
  expect(await read(imports.read("long"))).toHaveLength(5_200);
});

it("?sample=true returns a small sample of the imported readings that still includes every field", async () => {
  for (const field of ["a", "b", "c"])
    await clientOf(node).imports.add("sample", minutes(0, 200, { [field]: 1 }));
  const response = await fetch(`${node.url}/topics/sample/imported?sample=true`);
  const { readings } = (await response.json()) as { readings: { value: object }[] };
  expect(readings.length).toBeLessThan(100);
  expect([...new Set(readings.flatMap(({ value }) => Object.keys(value)))]).toEqual(["a", "b", "c"]);
});

it.each([
  [{ time: START_MS / 1_000, value: 1 }, "readings.1.time: a time is whole milliseconds"],
  [{ time: START_MS * 1_000, value: 1 }, "readings.1.time: a time is whole milliseconds"],
  [{ time: START_MS, value: undefined }, "readings.1.value"],
  [{ time: START_MS, value: { kWh: Number.NaN } }, "kWh is NaN"],
])("a request with the invalid reading %j stores nothing", async (reading, text) => {
  const { imports } = clientOf(node);
  await expect(imports.add("bad", [...minutes(1, 2), reading])).rejects.toThrow(text);
  expect(await read(imports.list("bad"))).toEqual([]);
});
