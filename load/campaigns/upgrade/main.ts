/**
 * Upgrades three nodes from the last release to this build, one after another and under load. `--only` selects the
 * orders in which the nodes are upgraded, some of which include edges and workers. It exits with 1 if a message was
 * lost, duplicated or reordered, or if a client was refused.
 *
 *   npm run campaign upgrade -- [--old REF_OR_PATH] [--rounds 1] [--only ORDERS] [--seed N]
 */
import { Options } from "../../lib/options.ts";
import { builtFile } from "../../lib/paths.ts";
import { builtCheckout, LAST_RELEASE, programOf } from "../../lib/releases.ts";
import { runMain, seededRandom, setDeadline } from "../../lib/support.ts";
import { formatMs, formatNumber, renderText } from "../../lib/table.ts";
import { inDirectory } from "../harness/campaign.ts";
import { ORDERS, type RoundReport, runRound } from "./round.ts";

const { log } = console;

const ROUND_SECONDS_MAX = 900;
const BUILD_SECONDS_MAX = 600;

async function main(): Promise<number> {
  const given = new Options(["old", "rounds", "only", "seed"]);
  const rounds = given.number("rounds", 1);
  const orders = given.words("only", ORDERS);
  const seed = given.seed();
  setDeadline((BUILD_SECONDS_MAX + rounds * orders.length * ROUND_SECONDS_MAX) * 1000, "upgrade");
  log(`rolling upgrade, ${rounds} x ${orders.join(", ")}, --seed ${seed}`);
  const to = builtFile("jangada.js");
  const from = programOf(await builtCheckout(given.text("old", LAST_RELEASE)));
  const reports: (readonly [string, RoundReport])[] = [];
  for (let round = 1; round <= rounds; round++) {
    for (const order of orders) {
      log(`round ${round}, ${order}`);
      // Give each round its own generator, so that a round can be repeated with the same seed regardless of the other rounds.
      const random = seededRandom(seed + round);
      const report = await inDirectory("upgrade", (directory) =>
        runRound({ order, directory, from, to, random, log }),
      );
      reports.push([`${order} ${round}`, report]);
    }
  }
  return print(reports);
}

function print(reports: readonly (readonly [string, RoundReport])[]): number {
  const rows = reports.map(([name, { acknowledged, ended, refused, pauseMs, violations }]) => [
    name,
    formatNumber(acknowledged),
    formatNumber(ended),
    formatNumber(refused),
    formatMs(pauseMs),
    formatNumber(violations.length),
  ]);
  const columns = [
    "round",
    "acknowledged",
    "connections moved",
    "asked twice",
    "longest pause",
    "violations",
  ];
  log(`\n${renderText({ title: "rolling upgrade", columns, rows })}`);
  const violations = reports.reduce((sum, [, report]) => sum + report.violations.length, 0);
  log(`violations ${violations}`);
  return violations === 0 ? 0 : 1;
}

runMain(main);
