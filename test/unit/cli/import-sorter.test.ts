import * as fc from "fast-check";
import { expect, it } from "vitest";
import { batchesOf } from "../../../src/cli/import/readings/batches.ts";
import { FileLines } from "../../../src/cli/import/readings/file-lines.ts";
import { type Entry, Sorter } from "../../../src/cli/import/readings/sorter.ts";

it("the import's on-disk sorter orders readings by topic, time and line number", async () => {
  const values = fc.oneof(fc.integer(), fc.boolean(), fc.constant('é\n"'.repeat(1_000)));
  const tables = fc.array(fc.tuple(fc.nat(2), fc.nat(20), values), { maxLength: 100, size: "max" });
  const property = fc.property(tables, fc.nat(30_000), (rows, runBytes) => {
    const entries = rows.map(([topic, time, value], line): Entry => [topic, time, line, 0, value]);
    const expected = entries.toSorted((one, other) => one[0] - other[0] || one[1] - other[1]);
    const sorter = new Sorter(runBytes);
    try {
      for (const entry of entries) sorter.add(entry);
      expect([[...sorter.sorted()], [...sorter.sorted()]]).toEqual([expected, expected]);
    } finally {
      sorter.close();
    }
  });
  await fc.assert(property, { numRuns: 30 });
});

it("an import keeps all fields with the same timestamp in one batch", () => {
  const fields = ["a", "b", "c"].map((source) => ({ source, path: [source], labels: new Map(), group: 0 }));
  const entries = Array.from({ length: 9_000 }, (_, at): Entry => [0, Math.floor(at / 3), at, at % 3, 1]);
  const batches = [
    ...batchesOf(
      entries.values(),
      [{ index: 0, name: "t", fields }],
      undefined,
      new FileLines([]),
      () => undefined,
    ),
  ];
  expect(batches.length).toBeGreaterThan(1);
  const payloads = batches.flatMap(({ readings }) => readings.map(({ value }) => JSON.stringify(value)));
  expect(payloads).toEqual(Array(3_000).fill('{"a":1,"b":1,"c":1}'));
});
