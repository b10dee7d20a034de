/** The results page, its charts and its file of samples. */
import { expect, it } from "vitest";
import { PARTS } from "../../load/bench/parts/catalogue.js";
import type { Row } from "../../load/bench/report.js";
import { PAGE_FILE, pageFiles } from "../../load/bench/results/page.js";
import {
  isCurrent,
  type Measurement,
  readMeasurements,
  saveMeasurement,
} from "../../load/bench/results/samples.js";
import { remarksOf, sectionTable, summaryRows } from "../../load/bench/results/section.js";
import type { Section } from "../../load/bench/rounds.js";
import { temporaryDirectory } from "../../load/lib/support.js";

const CONDITIONS = { commit: "abc", machine: "a machine", rounds: 3, seconds: 20, storeMib: 1024 };
const SECTION: Section = {
  title: "A day's work",
  text: "",
  hasFullStore: true,
  columns: { rate: "jobs/s" },
  headlines: [{ figure: "rate" }],
};

function row(name: string, rate: number, syncs = false, proof = "ok"): Row {
  return { work: "all", name, syncs, samples: [0, 1, -1].map((noise) => ({ rate: rate + noise, proof })) };
}

const measured = (rows: Row[]): Measurement => ({ ...CONDITIONS, date: "2027-01-02", rows });
const OURS = row("jangada", 20, true);
const OVERLOADED = row("late", 90, false, "overloaded: 5 undelivered");
const ROWS = [row("fast", 60), OVERLOADED, row("safe", 10, true), OURS];

it("a table lists the servers that sync first, and gives an overloaded one no ratio", () => {
  expect(sectionTable(SECTION, ROWS).split("\n").slice(2)).toEqual([
    "| Jangada | yes | 20 (19–21) |  |",
    "| safe | yes | 10 (9–11) | 2.0x better |",
    "| fast | no | 60 (59–61) | 3.0x worse |",
    "| late (overloaded) | no | 90 (89–91) | - |",
  ]);
});

it("the summary has the best peer that syncs and the best of all, but no overloaded one", () => {
  expect(summaryRows(SECTION, ROWS)).toEqual([
    ["[A day's work](#a-days-work): all", "jobs/s", "20", "safe: 10", "yes", "2.0x better"],
    ["[A day's work](#a-days-work): all", "jobs/s", "20", "fast: 60", "no", "3.0x worse"],
  ]);
  expect(summaryRows(SECTION, [OURS, OVERLOADED])[0]!.slice(3)).toEqual(["late (overloaded)", "no", "-"]);
});

it("remarks name an overload and a busy load generator", () => {
  const limited = { ...OURS, samples: [{ loadCpu: 0.95, proof: "ok" }] };
  expect(remarksOf([...ROWS, limited])).toEqual([
    "- late (all): `overloaded: 5 undelivered`",
    "- Jangada (all): the load generator used 95% of a core, and may be the bottleneck.",
  ]);
});

it("the page states each workload's conditions, and which workloads were not measured", () => {
  const part = (title: string) => ({ page: { ...SECTION, title } });
  const files = pageFiles(
    { a: part("First"), b: part("Second"), c: part("Third"), d: {} },
    { a: measured(ROWS), b: { ...measured(ROWS), commit: "def", rounds: 1, storeMib: 0 } },
  );
  expect([...files.keys()]).toEqual([PAGE_FILE, "docs/results/a.svg", "docs/results/b.svg"]);
  expect(files.get(PAGE_FILE)!.match(/limit of .* MiB/g)).toEqual(["limit of 1,024 MiB"]);
  expect(files.get(PAGE_FILE)).toMatch(
    /First: commit abc.*3 runs of at least 20 s.*Second: commit def.*one run.*Not measured: Third\./s,
  );
});

it("every workload can be drawn after it failed", () => {
  const failed = measured([{ ...OURS, samples: [], failure: "FAILED: did not start" }]);
  const files = pageFiles(PARTS, Object.fromEntries(Object.keys(PARTS).map((name) => [name, failed])));
  expect([...files.values()].join()).not.toMatch(/NaN|Infinity|undefined/);
  expect(files.get(PAGE_FILE)).toContain("FAILED: did not start");
});

it("saving a workload rounds its figures and keeps the other workloads", () => {
  const root = temporaryDirectory("results");
  for (const name of ["a", "b"]) saveMeasurement(root, name, measured(ROWS));
  saveMeasurement(
    root,
    "a",
    measured([{ ...OURS, samples: [{ rate: 1 / 3, p50: Number.NaN, proof: "ok" }] }]),
  );
  expect(readMeasurements(root)).toEqual({
    a: measured([{ ...OURS, samples: [{ rate: 0.3333, proof: "ok" }] }]),
    b: measured(ROWS),
  });
});

it("a workload is measured again after a trial, a new commit or a missing peer", () => {
  const changes = [
    {},
    { seconds: 1 },
    { commit: "def" },
    { rows: [{ ...OVERLOADED, failure: "not installed" }] },
  ];
  expect(changes.map((change) => isCurrent({ ...measured(ROWS), ...change }, CONDITIONS))).toEqual([
    true,
    false,
    false,
    false,
  ]);
});
