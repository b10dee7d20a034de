/** Tests how the benchmark `costs` samples and judges its rows, and how the results page shows them. */
import { expect, it } from "vitest";
import type { Context } from "../../load/bench/costs/context.ts";
import type { Task } from "../../load/bench/costs/feature.ts";
import { Inputs } from "../../load/bench/costs/inputs.ts";
import { sample } from "../../load/bench/costs/sampling.ts";
import { cellsOf, type Line } from "../../load/bench/costs/table.ts";
import { PAGE_FILE, pageFiles } from "../../load/bench/results/page.ts";
import { readCosts, saveCosts } from "../../load/bench/results/samples.ts";
import { removeDirectory, temporaryDirectory } from "../../load/lib/support.ts";

const LINE: Line = { name: "list/http", work: "list", size: [1_000, "topics"], ms: [1, 2] };
const verdictOf = (change: Partial<Line>) => cellsOf({ ...LINE, ...change }).at(-1);

/** Samples a task whose context has no server. */
function sampleOf(taskOf: (context: { commandMs: number }) => Task) {
  const context = { commandMs: 0, host: { settle: async () => undefined } };
  return sample([{ context: context as unknown as Context, task: taskOf(context), pids: () => [] }], 5);
}

it("a row may cost twice as much at ten times the size, or ten times as much if its input or result grows", () => {
  expect([2, 2.1].map((ms) => verdictOf({ ms: [1, ms] }))).toEqual(["", "GROWS"]);
  expect([10, 10.1].map((ms) => verdictOf({ ms: [1, ms], grows: true }))).toEqual(["", "GROWS"]);
  expect(verdictOf({ ms: [1] })).toBe("");
});

it("a target applies at the larger size, and only if the peer was measured", () => {
  const verdicts = [0.5, 0.4, undefined].map((ms) => verdictOf({ target: 4, peer: { name: "peer", ms } }));
  expect(verdicts).toEqual(["", "MISSES", ""]);
});

it("a cost is that of one operation, without its preparation", async () => {
  const costs = await sampleOf((context) => ({
    count: 4,
    async before() {
      context.commandMs += 100;
    },
    async run() {
      context.commandMs += 8;
      return true;
    },
  }));
  expect(costs).toEqual([{ server: 0, command: 2 }]);
});

it("a wrong result gives no figure", async () => {
  const [right, wrong] = [async () => true, async () => false];
  await expect(sampleOf(() => ({ run: wrong }))).rejects.toThrow("the result is wrong");
  await expect(sampleOf(() => ({ run: right, after: wrong }))).rejects.toThrow("the stored result is wrong");
});

it("the inputs depend only on the seed and the feature", () => {
  const drawn = (seed: number) => [new Inputs(seed, "a").readings(3), new Inputs(seed, "a").bytes(9)];
  expect(drawn(1)).toEqual(drawn(1));
  expect(drawn(1)).not.toEqual(drawn(2));
});

it("the results page shows saved costs, including failed rows and missing peers", () => {
  const root = temporaryDirectory("costs");
  const failed: Line = { name: "broken/js", work: "fail", ms: [], failure: "the result is wrong" };
  const lines = [{ ...LINE, peer: { name: "NATS" } }, failed];
  saveCosts(root, { commit: "abc", machine: "a machine", date: "2027-01-02", seed: 7, versions: [], lines });
  const page = pageFiles({}, {}, readCosts(root)).get(PAGE_FILE);
  removeDirectory(root);
  expect(page).toContain("| list/http | list | 1,000 topics |  | 1.0 | 2.0 | 2.0 | NATS | - | - |");
  expect(page).toContain("broken/js failed: the result is wrong");
  expect(page).not.toMatch(/NaN|Infinity|undefined/);
});
