/**
 * Runs the crash-places campaign:
 * `npm run campaign crash-places -- [--ordinals 1,2,10] [--only TEXT] [--seed N] [--skip-single] [--skip-group]`. A
 * crash point is a place in the code where a test can kill the node. The campaign kills a node at each one, both alone
 * and in a cluster of three. It exits with 1 if a check fails, or if a point in `CRASH_POINTS` was never reached.
 */

import { CRASH_POINTS } from "../../../cluster/ready-loop.ts";
import { Campaign, inDirectory } from "../../../load/campaigns/harness/campaign.ts";
import { Options } from "../../../load/lib/options.ts";
import { removeDirectory, runMain, seededRandom, temporaryDirectory } from "../../../load/lib/support.ts";
import type { Aim } from "./armed.ts";
import { ArmedTestbed, type GroupConditions, pointsOfGroup, runGroup } from "./group.ts";
import { SingleNode } from "./single.ts";
import { type Scope, Table } from "./table.ts";

const DISCOVERY_MS = 5_000;
/** The number of crashes to try on one cluster. It is small because each round rereads all messages, so later rounds get slower. */
const AIMS_A_GROUP = 8;

function log(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Crashes a single node at each crash point twice: first on a new data directory, then on the files that the first run left. */
async function alone(table: Table, only: string, ordinals: readonly number[]): Promise<void> {
  const first = temporaryDirectory("crash-places");
  const node = new SingleNode(first);
  const passed = await node.passedPoints(DISCOVERY_MS);
  const points = [...new Set([...CRASH_POINTS, ...passed])].filter((point) => point.includes(only));
  removeDirectory(first);
  log(`one node: ${points.length} points`);
  for (const point of points) {
    for (const ordinal of ordinals)
      await inDirectory("crash-places", (path) => twoLives(table, { point, ordinal }, path));
  }
}

async function twoLives(table: Table, aim: Aim, directory: string): Promise<Campaign> {
  const node = new SingleNode(directory);
  const campaign = new Campaign(log);
  await campaign.run(2, async () => {
    const { hit, acknowledged, violations } = await node.crashAt(aim);
    table.add("one node", aim.point, hit, violations.length);
    campaign.reportAll(aim.point, violations);
    return `${aim.point} ${aim.ordinal}: ${hit ? "died" : "not reached"}, ${acknowledged} acknowledged`;
  });
  return campaign;
}

async function ofThree(table: Table, only: string, ordinals: readonly number[], seed: number): Promise<void> {
  const conditions = { random: seededRandom(seed), log, holdMs: 0, aftermathMs: 0, pauseMs: 4 };
  const { points: passed, violations } = await inDirectory("crash-places", (directory) =>
    pointsOfGroup(conditions, new ArmedTestbed(directory)),
  );
  const { length: found } = violations;
  if (found > 0) table.add("one of three", "unarmed", true, found);
  const points = [...new Set([...CRASH_POINTS, ...passed])].filter((point) => point.includes(only));
  const aims: Aim[] = points.flatMap((point) => ordinals.map((ordinal) => ({ point, ordinal })));
  log(`one of three: ${points.length} points`);
  // A cluster is abandoned at the first failed check. The remaining crashes are tried on the next cluster.
  for (let at = 0; at < aims.length;) {
    const group = aims.slice(at, at + AIMS_A_GROUP);
    at += (await oneGroup(table, conditions, group)) || group.length;
  }
}

/** Tries the planned crashes on one cluster, and returns how many of them were attempted. */
async function oneGroup(table: Table, conditions: GroupConditions, aims: readonly Aim[]): Promise<number> {
  const { violations, hits, begun } = await inDirectory("crash-places", (directory) =>
    runGroup(conditions, new ArmedTestbed(directory), aims),
  );
  const { length: found } = violations;
  for (const [at, aim] of aims.slice(0, begun).entries()) {
    const isLast = at === begun - 1;
    table.add("one of three", aim.point, hits.includes(aim), isLast ? found : 0);
  }
  if (begun === 0) table.add("one of three", "no group", true, found);
  return begun;
}

/** Logs the named crash points that no round reached, and returns their number. */
function tellUnreached(table: Table, scope: Scope): number {
  const unreached = table.unreached(scope);
  for (const point of unreached) log(`${scope}: no round came to "${point}"`);
  return unreached.length;
}

async function main(): Promise<number> {
  const given = new Options(["ordinals", "only", "seed"], ["skip-single", "skip-group"]);
  const ordinals = given.numbers("ordinals", [1, 2, 10]);
  const only = given.text("only", " ").trim();
  const seed = given.number("seed", 1);
  const table = new Table();
  const scopes: Scope[] = [];
  if (!given.has("skip-single")) {
    await alone(table, only, ordinals);
    scopes.push("one node");
  }
  if (!given.has("skip-group")) {
    await ofThree(table, only, ordinals, seed);
    scopes.push("one of three");
  }
  const rows = table.rows();
  for (const { name, rounds, violations } of rows) log(`${name}: ${rounds} rounds, ${violations} violations`);
  // With --only, the other points were not attempted, so they do not count as unreached.
  const unreached = only === "" ? scopes.reduce((sum, scope) => sum + tellUnreached(table, scope), 0) : 0;
  return unreached > 0 || rows.some(({ violations }) => violations > 0) ? 1 : 0;
}

runMain(main);
