/**
 * Measures how a follower that is far behind catches up after a restart, while a client publishes to the leader. The
 * benchmark fails if this build holds an election or reports no catch-up progress.
 *
 *   npm run bench catch-up -- [--mib 400] [--batch-mib 4] [--only log,snapshot] [--old BUILT_CHECKOUT] [--builds old,this]
 */

import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { History } from "../campaigns/harness/history.ts";
import { publishDuring } from "../campaigns/harness/publishers.ts";
import { Cluster } from "../lib/cluster.ts";
import type { ClusterNode } from "../lib/cluster-node.ts";
import { fillWithNoise, LINES_PER_MIB } from "../lib/fill.ts";
import { HttpConnection } from "../lib/http-client.ts";
import { Options } from "../lib/options.ts";
import { builtFile } from "../lib/paths.ts";
import { delay, removeDirectory, runMain, temporaryDirectory } from "../lib/support.ts";
import { formatMs, renderText } from "../lib/table.ts";
import { LoopbackTestbed } from "../lib/testbed.ts";

/** The `--snapshot-log-bytes` of each case. The large value keeps the missed entries in the log, and the small one forces a snapshot. */
const LOG_KEPT = { log: "64GiB", snapshot: "32MiB" } as const;
const PUBLISHES_PER_SECOND = 200;
const RETURN_TIMEOUT_MS = 300_000;
const LOOK_MS = 400;

interface Plan {
  readonly by: keyof typeof LOG_KEPT;
  readonly program: string;
  readonly mib: number;
  readonly batchMib: number;
}

interface Sample {
  readonly times: readonly number[];
  readonly elections: number;
  /** The places (HTTP endpoints or the node's log) that reported catch-up progress. */
  readonly shown: ReadonlySet<string>;
}

/** Evicts a node's files from the page cache, because old data is rarely cached in production. This needs GNU dd. */
function uncache({ place }: ClusterNode): void {
  spawnSync("find", [place.dataDir, "-size", "+1M", "-exec", "dd", "if={}", "iflag=nocache", "count=0", ";"]);
}

async function look(leader: ClusterNode, away: ClusterNode, shown: Set<string>): Promise<void> {
  const places = [
    [leader, "cluster", /"catchUp":\{[^}]*\d\}/],
    [leader, "metrics", /^jangada_raft_catch_up_bytes\{.*/m],
    [away, "readyz", /to bring this node up to date: [^"]*/],
  ] as const;
  for (const [{ http }, path, pattern] of places) {
    const connection = new HttpConnection(http);
    const answer = await connection.ask("GET", `/${path}`).catch(() => undefined);
    connection.close();
    const found = pattern.exec(answer?.body ?? "");
    if (found === null || shown.has(path)) continue;
    shown.add(path);
    console.log(`  /${path}: ${found[0]}`);
  }
}

async function comeBack(cluster: Cluster, away: ClusterNode): Promise<Sample> {
  const term = async (): Promise<number> => Math.max(...(await cluster.statuses()).map((one) => one.term));
  const leader = await cluster.leader();
  uncache(leader);
  const shown = new Set<string>();
  const plan = { history: new History(), name: "stays", topics: ["stays"], perSecond: PUBLISHES_PER_SECOND };
  const [termBefore, { latencies, isConnected }] = await publishDuring(leader.mqtt, plan, async (warmUp) => {
    await delay(1_000);
    const before = await term();
    warmUp.clear();
    const looks = setInterval(() => void look(leader, away, shown), LOOK_MS);
    await away.start(RETURN_TIMEOUT_MS).finally(() => clearInterval(looks));
    return before;
  });
  if (!isConnected) throw new Error("the publisher at the leader lost its connection");
  if (readFileSync(away.place.logFile, "utf8").includes("catching up: ")) shown.add("log");
  const times = [away.readyMs, ...[0.5, 0.99, 1].map((share) => latencies.percentile(share))];
  return { times, elections: (await term()) - termBefore, shown };
}

async function measure(plan: Plan): Promise<Sample> {
  const directory = temporaryDirectory("catch-up");
  const testbed = new LoopbackTestbed(directory);
  const place = testbed.place.bind(testbed);
  testbed.place = async (id) => ({ ...(await place(id)), program: plan.program });
  const flags = ["--retention-bytes", "64GiB", "--snapshot-log-bytes", LOG_KEPT[plan.by]];
  const cluster = await Cluster.start({ size: 3, testbed, flags });
  try {
    const away = await cluster.follower();
    await away.kill();
    await fillWithNoise((await cluster.leader()).http, plan.mib, plan.batchMib);
    return await comeBack(cluster, away);
  } finally {
    await cluster.close();
    removeDirectory(directory);
  }
}

runMain(async () => {
  const options = new Options(["mib", "batch-mib", "only", "old", "builds"]);
  const [mib, batchMib] = [options.number("mib", 400), options.number("batch-mib", 4, 1 / LINES_PER_MIB)];
  const builds = { old: options.oldProgram(), this: builtFile("jangada.js") };
  const rows: string[][] = [];
  let hasFailed = false;
  for (const by of options.words("only", ["log", "snapshot"])) {
    for (const build of options.words("builds", ["old", "this"])) {
      const program = builds[build];
      if (program === undefined) continue;
      console.log(`by ${by}, ${build} build`);
      const { times, elections, shown } = await measure({ by, program, mib, batchMib });
      rows.push([by, build, ...times.map(formatMs), String(elections), [...shown].sort().join(", ") || "-"]);
      if (build === "this" && (elections > 0 || shown.size === 0)) hasFailed = true;
    }
  }
  const table = {
    title: `A member returns ${mib} MiB behind, written in batches of ${batchMib} MiB`,
    columns: ["by", "build", "ready after", "median wait", "p99", "longest", "elections", "progress in"],
    rows,
    notes: [
      `Waits are those of ${PUBLISHES_PER_SECOND} QoS 1 publishes a second at the leader. The nodes share one machine and one disk.`,
    ],
  };
  console.log(renderText(table));
  return hasFailed ? 1 : 0;
});
