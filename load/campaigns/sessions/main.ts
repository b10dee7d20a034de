/**
 * Checks MQTT sessions while the node, edge or worker that serves them fails. It exits with 1 if a message is lost,
 * reordered, late, or duplicated at QoS 2.
 *
 *   npm run campaign sessions -- [--rounds 10] [--only kill-leader,kill-edge,wills,...] [--seed N] [--clients 1000] [--json FILE]
 */

import { writeFileSync } from "node:fs";
import { Options } from "../../lib/options.ts";
import { median } from "../../lib/statistics.ts";
import { runMain, seededRandom, setDeadline } from "../../lib/support.ts";
import { formatMs, formatNumber, renderText, type Table } from "../../lib/table.ts";
import { LoopbackTestbed } from "../../lib/testbed.ts";
import { inDirectory, type Violation } from "../harness/campaign.ts";
import { EDGES, NODES, WORKERS_OF_NODES } from "./deaths.ts";
import { FAULTS, type Move, type MovesReport, runMoves } from "./moves.ts";
import { runWills, type WillsReport } from "./wills.ts";

const MORTALS = { wills: NODES, "edge-wills": EDGES, "worker-wills": WORKERS_OF_NODES };
type Wills = keyof typeof MORTALS;
const VARIANTS = [...(Object.keys(FAULTS) as Move[]), ...(Object.keys(MORTALS) as Wills[])];
type Variant = (typeof VARIANTS)[number];
const VARIANT_SECONDS_MAX = 300;
const ROUND_SECONDS_MAX = 120;

const isWills = (variant: Variant): variant is Wills => variant in MORTALS;

const worst = (values: readonly number[]): string =>
  formatMs(values.length === 0 ? Number.NaN : Math.max(...values));

function countOf({ violations }: MovesReport, kind: Violation["kind"]): string {
  return formatNumber(violations.filter((violation) => violation.kind === kind).length);
}

function moveRow(move: Variant, report: MovesReport): readonly string[] {
  return [
    move,
    formatNumber(report.rounds),
    formatNumber(report.acknowledged),
    formatNumber(report.refused),
    formatNumber(report.delivered),
    formatNumber(report.again),
    countOf(report, "missing"),
    countOf(report, "doubled"),
    countOf(report, "reordered"),
    formatMs(median(report.resumesMs)),
    worst(report.resumesMs),
    formatNumber(report.violations.length),
  ];
}

function movesTable(moves: ReadonlyMap<Variant, MovesReport>, seed: number): Table {
  return {
    title: `Sessions through the end of a node, an edge or a worker, seed ${seed}`,
    columns: [
      ...["", "rounds", "acknowledged", "refused", "delivered", "again at QoS 1"],
      ...["lost", "doubled at QoS 2", "out of order", "resumed after, median", "worst", "violations"],
    ],
    rows: [...moves].map(([move, report]) => moveRow(move, report)),
    notes: [
      "Four subscribers (QoS 1 and 2, MQTT 3.1.1 and 5.0), four MQTT publishers and one over HTTP; delivered is the sum over the subscribers.",
    ],
  };
}

function willsTable(reports: ReadonlyMap<Variant, WillsReport>, seed: number): Table {
  return {
    title: `Wills of the clients of a dead process, seed ${seed}`,
    columns: ["", "rounds", "wills", "first, median", "last, median", "worst", "violations"],
    rows: [...reports].map(([name, { rounds, wills, firstMs, lastMs, violations }]) => [
      ...[name, formatNumber(rounds), formatNumber(wills)],
      ...[formatMs(median(firstMs)), formatMs(median(lastMs)), worst(lastMs)],
      formatNumber(violations.length),
    ]),
    notes: ["From the fault to a will's arrival at a subscriber elsewhere; no client has a keep-alive."],
  };
}

async function main(): Promise<number> {
  const given = new Options(["rounds", "only", "seed", "clients", "messages", "pause-ms", "json"]);
  const rounds = given.number("rounds", 10);
  const variants = given.words("only", VARIANTS);
  const seed = given.seed();
  setDeadline(
    variants.length * (VARIANT_SECONDS_MAX + rounds * ROUND_SECONDS_MAX) * 1000,
    "sessions campaign",
  );
  console.log(`sessions campaign: ${variants.join(", ")}; ${rounds} rounds each, --seed ${seed}`);
  const shared = { rounds, random: seededRandom(seed), log: (line: string) => console.log(line) };
  const sizes = {
    pauseMs: given.number("pause-ms", 5),
    messages: given.number("messages", 300),
    clients: given.number("clients", 1_000),
  };
  const moves = new Map<Variant, MovesReport>();
  const wills = new Map<Variant, WillsReport>();
  for (const variant of variants) {
    console.log(`${variant}:`);
    await inDirectory("sessions", async (path) => {
      const conditions = { ...shared, ...sizes, testbed: LoopbackTestbed.withSecret(path) };
      const report = await (isWills(variant)
        ? runWills(conditions, MORTALS[variant])
        : runMoves([variant], conditions));
      if ("wills" in report) wills.set(variant, report);
      else moves.set(variant, report);
      return report;
    });
  }
  if (moves.size > 0) console.log(`\n${renderText(movesTable(moves, seed))}`);
  if (wills.size > 0) console.log(`\n${renderText(willsTable(wills, seed))}`);
  const file = given.text("json", "");
  if (file !== "")
    writeFileSync(file, `${JSON.stringify({ seed, moves: [...moves], wills: [...wills] }, null, 2)}\n`);
  const reports = [...moves.values(), ...wills.values()];
  return reports.every(({ violations }) => violations.length === 0) ? 0 : 1;
}

runMain(main);
