/** Tests how long a scrape of the problem gauges waits, and how often it queries the cluster. */
import { expect, it } from "vitest";
import { createMetrics } from "../../../src/base/runtime/metrics.ts";
import type { OverviewProblem } from "../../../src/services/overview/base/report.ts";
import { problem } from "../../../src/services/overview/health/problems.ts";
import { registerProblemMetrics } from "../../../src/services/overview/metrics/problem-metrics.ts";
import { forScrapes } from "../../../src/services/overview/statistics/lags.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const diskFullAt = (node: string) => problem("disk_full", true, { node, cause: "", remedy: "" });
const settle = () => new Promise((resolve) => setImmediate(resolve));

function member() {
  const [clock, metrics] = [new ManualClock(), createMetrics()];
  /** Holds one function per query to the cluster. The test calls it to deliver that query's result. */
  const asked: ((problems: readonly OverviewProblem[]) => void)[] = [];
  const problems = () => new Promise<readonly OverviewProblem[]>((resolve) => asked.push(resolve));
  registerProblemMetrics(metrics, { problems, ownProblems: async () => [] }, { self: () => "1" }, clock);
  const scrape = async (meanwhile = (): void => undefined): Promise<string[]> => {
    const exposed = metrics.expose((name) => name.endsWith("problems"));
    for (let turn = 0; turn < 5; turn += 1) await settle();
    meanwhile();
    return (await exposed).text.split("\n").filter((line) => line.startsWith("jangada_"));
  };
  return { clock, asked, scrape };
}

it("metrics scrapes within one second share a single query for the cluster's problems", async () => {
  const { clock, asked, scrape } = member();
  const expected = [
    'jangada_problems{kind="disk_full",severity="critical"} 2',
    'jangada_node_problems{kind="disk_full",severity="critical"} 1',
  ];
  expect(await scrape(() => asked[0]!([diskFullAt("1"), diskFullAt("2")]))).toEqual(expected);
  expect([await scrape(), asked.length]).toEqual([expected, 1]);
  clock.advance(1_000);
  expect(await scrape(() => asked[1]!([]))).toEqual([]);
});

it("a metrics scrape does not wait for a slow node, and the next scrape includes that node's problems", async () => {
  const { clock, asked, scrape } = member();
  const giveUp = (): void => clock.advance(500);
  expect([await scrape(giveUp), await scrape(giveUp), asked.length]).toEqual([[], [], 1]);
  asked[0]!([diskFullAt("2")]);
  await settle();
  clock.advance(15_000);
  expect(await scrape(giveUp)).toEqual(['jangada_problems{kind="disk_full",severity="critical"} 1']);
});

it("a cached metric is recomputed after two minutes, even if a process pause made its computation look slow", async () => {
  const clock = new ManualClock();
  let counts = 0;
  const read = forScrapes(clock, 0, async () => {
    if (counts === 0) clock.spend(60_000);
    counts += 1;
    return counts;
  });
  expect([await read(), await read()]).toEqual([1, 1]);
  clock.advance(120_000);
  expect(await read()).toBe(2);
});
