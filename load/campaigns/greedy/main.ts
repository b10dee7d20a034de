/**
 * Checks that one greedy user cannot harm a cluster of three members. That user sends the most expensive form of each
 * command (tries.ts). No member may crash, a second user must still be served, and all members must restart after `kill
 * -9`.
 *
 *   npm run campaign greedy -- [--only TRIES] [--memory-mib 512] [--disk-mib 300] [--old PATH]
 */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Cluster } from "../../lib/cluster.ts";
import { JSON_BODY } from "../../lib/consumer-api.ts";
import { askOnce } from "../../lib/http-client.ts";
import { Options } from "../../lib/options.ts";
import { runMain, setDeadline, waitUntil } from "../../lib/support.ts";
import { Campaign, runCases } from "../harness/campaign.ts";
import { lastLine } from "../harness/node-ends.ts";
import { Neighbour, PATIENCE_MS } from "./neighbour.ts";
import { ConfinedTestbed, type Confines, confinesUnavailable } from "./testbed.ts";
import { type Scene, TRIES, type Try } from "./tries.ts";
import { startLoginService, User } from "./user.ts";

const TRY_MS_MAX = 600_000;

function sceneOf(cluster: Cluster): Scene {
  const manage: Scene["manage"] = async (method, path, json) => {
    let last = "";
    const isDone = async (): Promise<boolean> => {
      const { http, place } = await cluster.leader();
      const { secret } = JSON.parse(readFileSync(join(place.dataDir, "admin.json"), "utf8"));
      const headers = { ...(json && JSON_BODY), authorization: `Bearer ${secret}` };
      const { status, body } = await askOnce(http, method, path, JSON.stringify(json), headers);
      last = body;
      if (status === 404 && method === "DELETE") return true;
      if (status >= 300 && status < 500) throw new Error(`${method} ${path}: ${body}`);
      return status < 300;
    };
    if (!(await waitUntil(isDone, PATIENCE_MS, 500))) throw new Error(`${method} ${path}: ${last}`);
  };
  return { cluster, greedy: new User(cluster, "greedy"), manage };
}

async function attempt(attempted: Try, cluster: Cluster, campaign: Campaign): Promise<void> {
  const scene = sceneOf(cluster);
  const neighbour = new Neighbour(cluster);
  const expectAllRunning = (): void => {
    for (const { id, running, child } of cluster.nodes)
      if (!running) throw new Error(`node ${id} has ended, and said last: ${lastLine(child.tail)}`);
  };
  await neighbour.untilServed("at first");
  let isOver = false;
  const watched = neighbour.watch(() => isOver, campaign.report);
  try {
    await attempted.run(scene);
  } finally {
    isOver = true;
    await watched;
    campaign.log(`  greedy: ${shown(scene.greedy)}`);
    campaign.log(`  other: ${shown(neighbour.user)}; slowest ${Math.round(neighbour.slowestMs)} ms`);
  }
  expectAllRunning();
  if (!scene.greedy.answers.has("ok"))
    throw new Error("the greedy user got nothing done, so nothing was tried");
  await neighbour.untilServed("afterwards");
  await cluster.close();
  const starts = await Promise.allSettled(cluster.nodes.map((node) => node.start(PATIENCE_MS)));
  for (const start of starts) if (start.status === "rejected") throw start.reason;
  await neighbour.untilServed("after kill -9");
  const behind = await cluster.waitUntilEqual(PATIENCE_MS);
  expectAllRunning();
  if (behind !== null) throw new Error(behind);
}

function shown({ answers }: User): string {
  return Array.from(answers, ([answer, count]) => `${count} ${answer}`).join(", ");
}

async function runTry(
  attempted: Try,
  directory: string,
  confines: Confines,
  loginUrl: string,
): Promise<Campaign> {
  const campaign = new Campaign(console.log);
  const testbed = new ConfinedTestbed(directory, confines);
  const flags = [
    ...["--login-url", loginUrl],
    // Set a retention limit that leaves part of the disk for what retention cannot remove.
    ...["--retention-bytes", "130MiB"],
    // Use long timeouts, because the load generator shares the processors with the nodes.
    ...["--election-timeout", "4s", "--login-timeout", "20s"],
  ];
  await campaign.step(async () => {
    const cluster = await Cluster.start({ size: 3, testbed, flags });
    let mostMib = 0;
    const meter = setInterval(() => {
      mostMib = Math.max(mostMib, testbed.groups.usedMib);
    }, 50);
    await campaign.step(() => attempt(attempted, cluster, campaign));
    clearInterval(meter);
    campaign.log(`  memory: ${Math.round(mostMib)} of ${confines.memoryMib} MiB at most`);
    await cluster.close();
  });
  await testbed.close();
  return campaign;
}

async function main(): Promise<number> {
  const given = new Options(["only", "memory-mib", "disk-mib", "old"]);
  const names = given.words("only", Object.keys(TRIES) as (keyof typeof TRIES)[]);
  const confines = {
    memoryMib: given.number("memory-mib", 512),
    diskMib: given.number("disk-mib", 300),
    program: given.oldProgram(),
  };
  const obstacle = confinesUnavailable();
  if (obstacle !== null) throw new Error(obstacle);
  setDeadline(names.length * TRY_MS_MAX, "greedy");
  const loginUrl = await startLoginService();
  return runCases("greedy", names, (name, directory) => runTry(TRIES[name], directory, confines, loginUrl));
}

runMain(main);
