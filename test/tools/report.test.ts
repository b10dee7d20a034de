/** From samples to verdicts: proofs, rounds, tables and the chart. */
import { expect, it } from "vitest";
import { type Panel, svgOf } from "../../load/bench/chart.js";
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
  [{ delivered: 297 }, "LOST 3"],
  [{ doubled: 2 }, "DOUBLED 2"],
  [{ inOrder: false }, "OUT OF ORDER"],
  [{ failure: "closed", delivered: 1 }, "FAILED: closed"],
])("QoS 2 with %o is %s", (part, verdict) => {
  expect(
    judgeQos2({ published: 300, delivered: 300, doubled: 0, inOrder: true, failure: null, ...part }),
  ).toBe(verdict);
});

it("publishes must be acknowledged, and stored once on each node", async () => {
  const report = { published: 10, acknowledged: 10, failure: null };
  const reports = [report, { ...report, acknowledged: 8 }, { ...report, failure: "closed" }];
  expect(reports.map(judgeAnswers)).toEqual(["ok", "2 UNACKNOWLEDGED", "FAILED: closed"]);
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

it("a table has medians, their ratio, the spread and the worst proof", () => {
  const rows = [row("jangada", [10, 50, 30]), row("etcd", [60, 60, 90], "LOST"), row("Redis", [3])];
  expect(tableOf({ title: "", note: "", columns: { rate: "/s" } }, rows).rows).toEqual([
    [work, "jangada", "30", "", "133%", "ok"],
    [work, "etcd", "60", "0.50x", "50%", "LOST"],
    [work, "Redis", "3", "10.0x", "-", "ok"],
  ]);
});

it.each([
  [
    [120, 121],
    ["better", "WORSE"],
  ],
  [
    [104, 105],
    ["within the spread", "within the spread"],
  ],
  [[200], ["-", "-"]],
])("new %j over old 100, as a rate and as a time, is %j", (values, verdicts) => {
  const { rows } = newOverOld({ rate: "/s", p50: "p50" }, [
    row("jangada", values),
    row("old build", [95, 105]),
  ]);
  expect(rows.map((cells) => cells.at(-1))).toEqual(verdicts);
});

it("a fleet's table has a ratio beside each figure of a peer, and compares the old build with its like", () => {
  const rows = [
    row("jangada", [6]),
    row("floor", [2]),
    row("jangada, three nodes", [4]),
    row("old build, three nodes", [8]),
    { work, name: "mochi", samples: [], failure: "not installed" },
  ];
  const layout = { title: "", note: "", columns: { p50: "p50", cpuEach: "each" }, hasAllRatios: true };
  expect(tableOf(layout, rows).rows.map((cells) => cells.slice(2))).toEqual([
    ["6.00 ms", "6.00 µs", "ok"],
    ["2.00 ms (3.00x)", "2.00 µs (3.00x)", "ok"],
    ["4.00 ms", "4.00 µs", "ok"],
    ["8.00 ms (0.50x)", "8.00 µs (0.50x)", "ok"],
    ["-", "-", "not installed"],
  ]);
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
