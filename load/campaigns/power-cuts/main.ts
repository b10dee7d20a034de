/**
 * Repeatedly cuts the power of a single node while the node appends to its log, takes a checkpoint or compresses
 * messages. The node runs with `--durability acked`, and has a worker process.
 *
 *   npm run campaign power-cuts -- [--rounds 200] [--seed N]
 */
import { watch } from "node:fs/promises";
import { join } from "node:path";
import { ClusterNode } from "../../lib/cluster-node.ts";
import { runCommand } from "../../lib/commands.ts";
import { Options } from "../../lib/options.ts";
import { delay, runMain, seededRandom } from "../../lib/support.ts";
import { PowerTestbed, powerUnavailable } from "../faults/power.ts";
import { Campaign, inDirectory, PATIENCE_MS, until } from "../harness/campaign.ts";
import { openClient } from "../harness/strict-client.ts";
import { Clients } from "./clients.ts";

const FLAGS = [
  ...["--durability", "acked"],
  ...["--workers", "1"],
  ...["--log-segment-bytes", "17MiB"],
  ...["--message-segment-bytes", "17MiB"],
  ...["--snapshot-log-bytes", "1MiB"],
];
const MOMENTS = ["appends", "a checkpoint", "a partial writeback", "a checkpoint", "compression"] as const;
/** For each background task, the MiB of messages that trigger it, and the file whose change shows that it is running. */
const JOBS = {
  "a checkpoint": { mebibytes: 2, folder: "state", suffix: "data.mdb" },
  compression: { mebibytes: 19, folder: "messages", suffix: ".seg.tmp" },
} as const;
const FILLER = "21.5 °C".repeat(32 * 1024);

/** A script that writes every second page of the newest log segment to disk, so that a power cut leaves holes in that file. */
const WRITE_BACK = `
import ctypes, glob, os, sys
file = os.open(max(glob.glob(sys.argv[1] + "/*.seg")), os.O_RDONLY)
write_back = ctypes.CDLL(None).sync_file_range
for at in range(0, os.fstat(file).st_size, 8192):
    write_back(file, ctypes.c_int64(at), ctypes.c_int64(4096), 7)
`;

/** Resolves when the node is in the middle of the given activity, such as a checkpoint. */
async function reach(node: ClusterNode, moment: (typeof MOMENTS)[number]): Promise<void> {
  const group = join(node.place.dataDir, "groups", "0");
  if (moment === "appends") return;
  if (moment === "a partial writeback") {
    await runCommand("python3", "-c", WRITE_BACK, join(group, "log"));
    return;
  }
  const { mebibytes, folder, suffix } = JOBS[moment];
  const client = await openClient(node.mqtt, { clientId: "filler" });
  for (let sent = 0; sent < mebibytes * 2 ** 20; sent += Buffer.byteLength(FILLER))
    client.publishLoose("filler", FILLER);
  for await (const { filename } of watch(join(group, folder), { signal: AbortSignal.timeout(PATIENCE_MS) }))
    if (filename?.endsWith(suffix)) return;
}

async function start(node: ClusterNode): Promise<void> {
  await node.start();
  await until("the worker process is connected", async () => (await node.metric("jangada_edges")) === 1);
}

async function run(testbed: PowerTestbed, rounds: number, random: () => number): Promise<Campaign> {
  const campaign = new Campaign(console.log);
  const node = new ClusterNode(1, await testbed.place(1), FLAGS);
  const clients = new Clients(node, campaign.report);
  await campaign.step(() => start(node).then(() => clients.start()));
  await campaign.run(rounds, async (round) => {
    const moment = MOMENTS[(round - 1) % MOMENTS.length] ?? "appends";
    const load = new AbortController();
    const publishing = clients.publish(random, load.signal);
    await delay(200 + 800 * random());
    await testbed.cutPower([node.id], () => reach(node, moment)).finally(() => load.abort());
    await node.kill();
    await Promise.all([publishing, clients.disconnect()]);
    await testbed.restorePower();
    await start(node);
    await clients.resume();
    return `cut during ${moment}, ${clients.acknowledged.size} acknowledged, ${clients.gaps} gaps`;
  });
  await campaign.step(() => clients.checkAll());
  await clients.disconnect();
  await node.kill();
  const { acknowledged, stored, payloads, gaps } = clients;
  console.log(
    `${campaign.rounds} cuts: ${acknowledged.size} acknowledged, ${stored.size} stored, ` +
      `${payloads.size - stored.size} delivered and lost, ${gaps} gaps, ${campaign.violations.length} violations`,
  );
  return campaign;
}

async function main(): Promise<number> {
  const given = new Options(["rounds", "seed"]);
  const seed = given.seed();
  const obstacle = powerUnavailable();
  if (obstacle !== null) throw new Error(obstacle);
  console.log(`power cuts with --durability acked, --seed ${seed}`);
  const { violations } = await inDirectory("power-cuts", (directory) => {
    const testbed = new PowerTestbed(directory);
    return run(testbed, given.number("rounds", 200), seededRandom(seed)).finally(() => testbed.close());
  });
  return violations.length === 0 ? 0 : 1;
}

runMain(main);
