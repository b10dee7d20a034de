/** Tests that the benchmarks detect faults, and show them in their reports. */
import { expect, it } from "vitest";
import { judgeQos2 } from "../../load/bench/parts/mqtt.ts";
import { isProved, proofOf, type Row, tableOf } from "../../load/bench/report.ts";
import { contest } from "../../load/bench/rounds.ts";
import { judgeAnswers, judgeStored } from "../../load/bench/stores/store.ts";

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
])("a QoS 2 run with %o gets the verdict %s", (part, verdict) => {
  expect(
    judgeQos2({ published: 300, delivered: 300, doubled: 0, gaps: 0, inOrder: true, failure: null, ...part }),
  ).toBe(verdict);
});

it("unacknowledged publishes, and a node that stored too few or too many messages, are reported", async () => {
  const report = { published: 10, acknowledged: 10, failure: null };
  const reports = [report, { ...report, acknowledged: 8 }, { ...report, failure: "closed" }];
  expect(reports.map(judgeAnswers)).toEqual(["ok", "overloaded: 2 unacknowledged", "FAILED: closed"]);
  expect(await judgeStored([10, 10], async (count) => count, 10, 0)).toBe("ok");
  expect(await judgeStored([9, 10, 12], async (count) => count, 10, 0)).toBe("node 1: -1, node 3: 2");
});

it("a server that is missing or fails to start is reported, and the others are still measured", async () => {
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

it("an overload fails the benchmark for Jangada but not for another server, and never hides a delivery fault", () => {
  const late = row("jangada", [1, 1], "overloaded: 1 undelivered");
  expect([isProved([late]), isProved([{ ...late, name: "NATS" }])]).toEqual([false, true]);
  expect(proofOf({ ...late, samples: [...late.samples, { proof: "DOUBLED" }] })).toBe("DOUBLED");
});

it("a table shows each server's worst verdict, and no ratio for a server that failed", () => {
  const rows = [row("jangada", [10, 50, 30]), row("etcd", [60, 60, 90], "LOST"), row("Redis", [3])];
  expect(tableOf({ title: "", note: "", columns: { rate: "/s" } }, rows).rows).toEqual([
    [work, "jangada", "30 (10–50)", "ok"],
    [work, "etcd", "60 (60–90)", "LOST"],
    [work, "Redis", "3", "ok"],
    ["", "jangada is", "10x better", ""],
  ]);
});
