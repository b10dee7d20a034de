/**
 * `npm run campaign crash-places -- [--ordinals 1,2,10] [--only TEXT] [--seed N] [--skip-single] [--skip-group]` kills
 * a node at every crash point that it reaches, both alone and as one of three. It exits with 1 on a violation, or if
 * no round reached a named point.
 */

import { CRASH_POINTS } from "../../../cluster/ready-loop.js";
import { Campaign, inDirectory } from "../../../load/campaigns/harness/campaign.js";
import { Options } from "../../../load/lib/options.js";
import { removeDirectory, runMain, seededRandom, temporaryDirectory } from "../../../load/lib/support.js";
import type { Aim } from "./armed.js";
import { ArmedTestbed, type GroupConditions, pointsOfGroup, runGroup } from "./group.js";
import { SingleNode } from "./single.js";
import { type Scope, Table } from "./table.js";

const DISCOVERY_MS = 5_000;
/** Crash targets per cluster. The number is small because each round rereads all messages, so an old cluster makes rounds slow. */
const AIMS_A_GROUP = 8;

function log(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Each crash target gets a new directory and two runs: the first start, and a restart on the files that it left. */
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
  // A cluster stops at the first round with a violation. The remaining targets go to the next cluster.
  for (let at = 0; at < aims.length; ) {
    const group = aims.slice(at, at + AIMS_A_GROUP);
    at += (await oneGroup(table, conditions, group)) || group.length;
  }
}

/** Runs the crash targets on one cluster, and returns how many of them were attempted. */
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
