/** `npm run campaign crash -- [--rounds 10] [--publishes 50000] [--seed N]` runs the kill -9 campaign. It exits with 1 after a violation. */

import { Options } from "../../lib/options.ts";
import { median } from "../../lib/statistics.ts";
import { runMain, setDeadline } from "../../lib/support.ts";
import { formatMs, formatNumber, renderText } from "../../lib/table.ts";
import { inDirectory } from "../harness/campaign.ts";
import { type CampaignReport, runCampaign } from "./campaign.ts";

const ROUND_SECONDS_MAX = 400;

function print(report: CampaignReport, seed: number): void {
  const rows = [
    ["publishes attempted", formatNumber(report.attempted)],
    ["acknowledged", formatNumber(report.acknowledged)],
    ...[...report.acknowledgedByKind].map(([kind, count]) => [
      `  by ${kind} publishers`,
      formatNumber(count),
    ]),
    ["refused", formatNumber(report.refused)],
    ["stored", formatNumber(report.stored)],
    ["stored and never answered (allowed)", formatNumber(report.storedUnanswered)],
    ["kills", formatNumber(report.restartMs.length)],
    ["restart, median", formatMs(median(report.restartMs))],
    ["restart, longest", formatMs(Math.max(...report.restartMs))],
    ["violations", formatNumber(report.violations.length)],
  ];
  console.log(`\n${renderText({ title: `kill -9 campaign, seed ${seed}`, columns: ["", ""], rows })}`);
}

async function main(): Promise<number> {
  const given = new Options(["rounds", "publishes", "seed"]);
  const rounds = given.number("rounds", 10);
  const publishes = given.number("publishes", 50_000);
  const seed = given.seed();
  setDeadline(rounds * ROUND_SECONDS_MAX * 1000, "crash campaign");
  console.log(`kill -9 campaign: ${rounds} rounds of ${publishes} acknowledged publishes, --seed ${seed}`);
  const report = await inDirectory("crash", (dataDir) =>
    runCampaign({ rounds, publishes, seed, dataDir, log: console.log }),
  );
  print(report, seed);
  return report.violations.length === 0 ? 0 : 1;
}

runMain(main);
