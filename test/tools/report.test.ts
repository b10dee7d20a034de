/** From samples to verdicts: proofs, rounds, tables and the chart. */
import { expect, it } from "vitest";
import { type Panel, svgOf } from "../../load/bench/chart.js";
import { drainFor } from "../../load/bench/parts/consumers.js";
import { judgeQos2 } from "../../load/bench/parts/mqtt.js";
import { isProved, newOverOld, proofOf, type Row, tableOf } from "../../load/bench/report.js";
import { contest } from "../../load/bench/rounds.js";
import { judgeAnswers, judgeStored } from "../../load/bench/stores/store.js";

const work = "100 B, window 1";
const row = (name: string, values: number[], proof = "ok"): Row => ({
  work,
  name,
  samples: values.map((value, at) => ({
    rate: value,
    p50: value,
    cpuEach: value,
    proof: at === 1 ? proof : "ok",
  })),
});

it.each([
  [{}, "ok"],
  [{ delivered: 297 }, "overloaded: 3 undelivered"],
  [{ delivered: 297, gaps: 3 }, "LOST 3"],
  [{ doubled: 2 }, "DOUBLED 2"],
  [{ inOrder: false }, "OUT OF ORDER"],
  [{ failure: "closed", delivered: 1 }, "FAILED: closed"],
])("QoS 2 with %o is %s", (part, verdict) => {
  expect(
    judgeQos2({ published: 300, delivered: 300, doubled: 0, gaps: 0, inOrder: true, failure: null, ...part }),
  ).toBe(verdict);
});

it("publishes must be acknowledged, and stored once on each node", async () => {
  const report = { published: 10, acknowledged: 10, failure: null };
  const reports = [report, { ...report, acknowledged: 8 }, { ...report, failure: "closed" }];
  expect(reports.map(judgeAnswers)).toEqual(["ok", "overloaded: 2 unacknowledged", "FAILED: closed"]);
  expect(await judgeStored([10, 10], async (count) => count, 10, 0)).toBe("ok");
  expect(await judgeStored([9, 10, 12], async (count) => count, 10, 0)).toBe("node 1: -1, node 3: 2");
});

it("a missing or failing peer is named, and the others go on", async () => {
  const start = async (): Promise<number> => 7;
  const rows = await contest(
    { rounds: 2, keys: [] },
    {
      contestants: [
        { key: "nats", name: "NATS", start: () => Promise.reject(new Error("no leader")) },
        { key: "mochi", name: "mochi", missing: "not installed", start },
        { key: "jangada", name: "jangada", start },
      ],
      works: [[work, async (rate) => ({ rate, proof: "ok" })]],
    },
  );
  expect(rows.map((one) => `${one.samples.length} ${proofOf(one)}`)).toEqual([
    "0 FAILED: no leader",
    "0 not installed",
    "2 ok",
  ]);
  expect([isProved(rows), isProved([row("jangada", [1, 1], "LOST")])]).toEqual([true, false]);
});

it("an overloaded Jangada fails the run, and an overload does not hide a failure", () => {
  const late = row("jangada", [1, 1], "overloaded: 1 undelivered");
  expect([isProved([late]), isProved([{ ...late, name: "NATS" }])]).toEqual([false, true]);
  expect(proofOf({ ...late, samples: [...late.samples, { proof: "DOUBLED" }] })).toBe("DOUBLED");
});

it.each([500, 4_000, 90_000])("workers at %d jobs a second are measured for the whole time", async (rate) => {
  let total = 0;
  const sample = await drainFor(20, 1_000, async (jobs) => {
    total += jobs;
    return { seconds: jobs / rate, serverCpuSeconds: 0, loadCpuSeconds: 0, proof: "ok" };
  });
  expect(total).toBeGreaterThanOrEqual(20 * rate);
  expect(sample.rate).toBeCloseTo(rate);
});

it("a table has medians, ranges and the worst proof, and no ratio for a server that failed", () => {
  const rows = [row("jangada", [10, 50, 30]), row("etcd", [60, 60, 90], "LOST"), row("Redis", [3])];
  expect(tableOf({ title: "", note: "", columns: { rate: "/s" } }, rows).rows).toEqual([
    [work, "jangada", "30 (10–50)", "ok"],
    [work, "etcd", "60 (60–90)", "LOST"],
    [work, "Redis", "3", "ok"],
    ["", "jangada is", "10x better", ""],
  ]);
});

it.each([
  [
    [120, 121],
    ["1.2x better", "1.2x worse"],
  ],
  [
    [49, 51],
    ["2.0x worse", "2.0x better"],
  ],
  [
    [104, 300, 300],
    ["no clear difference", "no clear difference"],
  ],
  [
    [0, 0],
    ["worse", "better"],
  ],
])("new %j over old 100, as a rate and as a time, is %j", (values, verdicts) => {
  const { rows } = newOverOld({ rate: "/s", p50: "p50" }, [
    row("jangada", values),
    row("old build", [95, 105]),
  ]);
  expect(rows.map((cells) => cells.at(-1))).toEqual(verdicts);
});

it("the old build is compared with the row that has the same setup", () => {
  const rows = [row("jangada", [6]), row("jangada, three nodes", [4]), row("old build, three nodes", [8])];
  expect(newOverOld({ p50: "p50" }, rows)).toMatchObject({
    rows: [[`${work}, three nodes`, "p50", "4.00 ms", "8.00 ms", "2.0x better"]],
    notes: [expect.stringContaining("a single run")],
  });
});

it("bars start at zero with a whisker for the range, and logarithmic axes space powers evenly", () => {
  const points = [10, 100, 1_000].map((count) => [count, count] as const);
  const svg = svgOf("", "", [
    { title: "", bars: [{ label: "", pen: "ours", value: 2, min: 1, max: 4 }] },
    { title: "", xUnit: "", isLogarithmic: true, curves: [{ name: "", pen: "peer", points }] },
  ]);
  expect(svg).toMatch(/width="168".*d="M84,[^"]*H336/s);
  expect(svg).toContain('d="M0,104 168,52 336,0"');
});

it("the chart draws to scale from zero, and its words stay text", () => {
  const panel = (slope: number): Panel => ({
    title: "",
    xUnit: "s",
    curves: [{ name: "", pen: "ours", points: [30, 60].map((second) => [second, slope * second]) }],
  });
  const svg = svgOf("", "a < b", [panel(1), panel(0)]);
  expect(svg).toContain('d="M168,52 336,0"');
  expect(svg).toContain('d="M168,104 336,104"');
  expect(svg).toContain("a &lt; b");
});
