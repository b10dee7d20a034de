/** Tests how the results page treats overloaded and failed servers. */
import { expect, it } from "vitest";
import { PARTS } from "../../load/bench/parts/catalogue.ts";
import type { Row } from "../../load/bench/report.ts";
import { PAGE_FILE, pageFiles } from "../../load/bench/results/page.ts";
import type { Measurement } from "../../load/bench/results/samples.ts";
import { summaryRows } from "../../load/bench/results/section.ts";
import type { Section } from "../../load/bench/rounds.ts";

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

it("the summary compares Jangada with the best server that syncs to disk and the best overall, ignoring overloaded ones", () => {
  expect(summaryRows(SECTION, ROWS)).toEqual([
    ["[A day's work](#a-days-work): all", "jobs/s", "20", "safe: 10", "yes", "2.0x better"],
    ["[A day's work](#a-days-work): all", "jobs/s", "20", "fast: 60", "no", "3.0x worse"],
  ]);
  expect(summaryRows(SECTION, [OURS, OVERLOADED])[0]!.slice(3)).toEqual(["late (overloaded)", "no", "-"]);
});

it("when every workload has failed, the page shows the failure and contains no NaN", () => {
  const failed = measured([{ ...OURS, samples: [], failure: "FAILED: did not start" }]);
  const files = pageFiles(PARTS, Object.fromEntries(Object.keys(PARTS).map((name) => [name, failed])));
  expect([...files.values()].join()).not.toMatch(/NaN|Infinity|undefined/);
  expect(files.get(PAGE_FILE)).toContain("FAILED: did not start");
});
