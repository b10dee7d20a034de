/**
 * Runs the corruption campaign: `npm run campaign corruption [-- --rounds 1 --only TEXT --seed N]`. On one of three
 * nodes, it damages every kind of file in every way, `rounds` times each. It exits with 1 if a check fails.
 */

import { inDirectory } from "../../../load/campaigns/harness/campaign.ts";
import { type Course, runCourse } from "../../../load/campaigns/harness/scenario.ts";
import { Options } from "../../../load/lib/options.ts";
import { runMain, seededRandom } from "../../../load/lib/support.ts";
import { ArmedTestbed } from "../crash-places/group.ts";
import { type Damage, damagesOf, FILE_KINDS, type FileKind } from "./damage.ts";
import { corruptionRound, type Outcome } from "./round.ts";
import { trimOnAll } from "./trimmed.ts";

/** The number of messages to publish before the first damage, so that full message files and snapshots exist. */
const FILLED = 4_000;
/** The time allowed for publishing those first messages. It is generous, because the machine may be slow. */
const FILLED_TIMEOUT_MS = 300_000;

interface Row {
  readonly name: string;
  readonly rounds: number;
  readonly violations: number;
  readonly figures: Readonly<Record<Outcome, number>>;
}

function log(line: string): void {
  process.stdout.write(`${line}\n`);
}

async function runKind(
  kind: FileKind,
  damages: readonly Damage[],
  rounds: number,
  seed: number,
): Promise<Row[]> {
  const counts = new Map<Damage, Record<Outcome, number>>();
  const plan = damages.flatMap((damage) => Array.from({ length: rounds }, () => damage));
  /** The damage done in the latest round. The run stops at the first violation, so a violation was caused by this damage. */
  let last = plan[0];
  const conditions = {
    rounds: plan.length,
    random: seededRandom(seed),
    log,
    holdMs: 0,
    aftermathMs: 0,
    pauseMs: 1,
  };
  const damageAndRestart = async (course: Course, round: number): Promise<string> => {
    const damage = plan[round - 1];
    last = damage;
    if (damage === undefined) throw new Error(`there is no damage for round ${round}`);
    if (round === 1) await course.trial.waitForAcknowledged(FILLED, FILLED_TIMEOUT_MS);
    if (kind === "list of trims") await trimOnAll(course);
    const { outcome, told } = await corruptionRound(course, round, kind, damage);
    const count = counts.getOrInsert(damage, {
      "no such file": 0,
      "went on": 0,
      stopped: 0,
      "refused reads": 0,
    });
    count[outcome] += 1;
    return told;
  };
  // Reuse the setup of the crash tests, because its nodes write small files. The nodes are not told to crash here.
  const report = await inDirectory("corruption", (directory) =>
    runCourse({ ...conditions, testbed: new ArmedTestbed(directory) }, damageAndRestart),
  );
  return damages.map((damage) => {
    const figures = counts.get(damage) ?? { "no such file": 0, "went on": 0, stopped: 0, "refused reads": 0 };
    const tried = figures["went on"] + figures.stopped + figures["refused reads"];
    const violations = damage === last ? report.violations.length : 0;
    return { name: `${kind}: ${damage}`, rounds: tried, violations, figures };
  });
}

async function main(): Promise<number> {
  const given = new Options(["rounds", "only", "seed"]);
  const rounds = given.number("rounds", 1);
  const seed = given.seed();
  const only = given.text("only", " ").trim();
  const rows: Row[] = [];
  for (const kind of Object.keys(FILE_KINDS) as FileKind[]) {
    const damages = damagesOf(kind).filter((damage) => `${kind}: ${damage}`.includes(only));
    if (damages.length === 0) continue;
    log(`${kind}, --seed ${seed}:`);
    rows.push(...(await runKind(kind, damages, rounds, seed)));
  }
  const done = rows.filter(({ rounds: tried, violations }) => tried > 0 || violations > 0);
  for (const { name, figures } of rows.filter((row) => !done.includes(row))) {
    const isTried = figures["no such file"] !== 0;
    log(
      `${name}: never done: ${isTried ? "there was no file that it can be done to" : "an earlier round ended in a violation"}`,
    );
  }
  for (const { name, rounds: tried, violations, figures } of done) {
    const told = Object.entries(figures).map(([key, value]) => `${key} ${value}`);
    log(`${name}: ${tried} rounds, ${violations} violations (${told.join(", ")})`);
  }
  return rows.some(({ violations }) => violations > 0) ? 1 : 0;
}

runMain(main);
