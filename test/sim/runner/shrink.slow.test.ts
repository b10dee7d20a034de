/** Tests that shrinking makes a failing run much smaller and keeps its violation. */

import { expect, test } from "vitest";
import { PLANTS } from "../mutants/plants.ts";
import { type RunOptions, run } from "../simulation.ts";
import { ruleOf, shrink } from "./shrink.ts";
import { SLICE_TIMEOUT_MS } from "./slice.ts";

test("a failing run shrinks to fewer than four faults, and still shows the same violation on every replay", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const { seams, nodes } = PLANTS.find(
    ({ name }) => name === "disks: an append resolves before it is durable",
  )!;
  let options: RunOptions = { seed: 1, nodes, length: "short", seams };
  let result = await run(options);
  while (result.violation === null) {
    options = { ...options, seed: options.seed + 1 };
    result = await run(options);
  }
  const small = await shrink(options, result);
  expect(ruleOf(small.result.violation!)).toBe(ruleOf(result.violation));
  expect(small.result.strokes.length).toBeLessThan(4);
  expect(small.result.strokes.length).toBeLessThanOrEqual(result.strokes.length);
  expect(await run(small.options)).toEqual(small.result);
});

test("ruleOf replaces the names and numbers in a violation message with N", () => {
  expect(ruleOf("p1.4 is refused and in the stream")).toBe("N is refused and in the stream");
  expect(ruleOf("node 3 applies another entry 17 than was applied before")).toBe(
    "node N applies another entry N than was applied before",
  );
});
