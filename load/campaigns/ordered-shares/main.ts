/**
 * Devices publish to three Paho workers of a shared subscription on three nodes. A fourth worker joins, one stalls and
 * is killed, and the leader is killed. No reading may be lost, and each device's readings must first arrive in order.
 * The case `unordered` tests the check itself: without the setting, it must find readings out of order.
 *
 *   npm run campaign ordered-shares -- [--only ordered,unordered] [--devices 1000] [--seed N]
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { askJson, withJson } from "../../lib/ask-cluster.ts";
import type { Child } from "../../lib/children.ts";
import { Cluster } from "../../lib/cluster.ts";
import { Options } from "../../lib/options.ts";
import { delay, runMain, seededRandom, setDeadline, waitUntil } from "../../lib/support.ts";
import { LoopbackTestbed } from "../../lib/testbed.ts";
import { Campaign, PATIENCE_MS, runCases, until } from "../harness/campaign.ts";
import { Device } from "./device.ts";
import { readArrivals, startWorker } from "./workers.ts";

const CASES = ["ordered", "unordered"] as const;
/** The number of readings per device that are published between two events. */
const READINGS_PER_STEP = 4;
/** How long a worker stalls before it is killed, so that it leaves messages unacknowledged. */
const STALL_MS = 1_500;
const POLL_MS = 500;
const DEADLINE_MS = 1_200_000;

const sumOf = (devices: readonly Device[]): number => devices.reduce((sum, it) => sum + it.acknowledged, 0);

/** Starts the workers and the devices, and plays the events. It adds the workers to `workers`, for the caller to stop. */
async function play(
  cluster: Cluster,
  devices: readonly Device[],
  file: string,
  workers: Child[],
): Promise<void> {
  const addresses = cluster.nodes.map(({ mqtt }) => mqtt);
  const addWorker = async (): Promise<void> => {
    const at = workers.length;
    const nodes = [...addresses.slice(at % addresses.length), ...addresses];
    const level = at % 2 === 0 ? 4 : 5;
    const filter = "$share/ingest/devices/#";
    workers.push(
      await startWorker({ name: `worker-${at + 1}`, level, filter, nodes, file, receiveMaximum: 20 }),
    );
  };
  const publishMore = async (before: string): Promise<void> => {
    const due = sumOf(devices) + READINGS_PER_STEP * devices.length;
    await until(`${due} readings are acknowledged`, () => sumOf(devices) >= due);
    console.log(`  after ${sumOf(devices)} readings, ${before}`);
  };
  for (let count = 0; count < 3; count++) await addWorker();
  const stop = new AbortController();
  const running = Promise.all(devices.map((device) => device.run(stop.signal)));
  try {
    await publishMore("a fourth worker joins");
    await addWorker();
    // The first and the fourth worker share a node, so every node keeps a worker that has to move if it is the leader.
    await publishMore("the first worker stalls and is killed");
    workers[0]?.signal("SIGSTOP");
    await delay(STALL_MS);
    await workers[0]?.stop("SIGKILL");
    await publishMore("the leader is killed");
    await (await cluster.leader()).kill();
    await publishMore("the devices stop");
  } finally {
    stop.abort();
  }
  await running;
}

async function judge(
  campaign: Campaign,
  devices: readonly Device[],
  file: string,
  isOrdered: boolean,
): Promise<void> {
  const missing = (): string[] => {
    const { readings } = readArrivals(file);
    return devices.flatMap(({ topic, acknowledged }) =>
      Array.from({ length: acknowledged }, (_, at) => at + 1)
        .filter((reading) => readings.get(topic)?.has(reading) !== true)
        .map((reading) => `${reading} of ${topic}`),
    );
  };
  await waitUntil(() => missing().length === 0, PATIENCE_MS, POLL_MS);
  const lost = missing();
  const { byWorker, repeated, reordered } = readArrivals(file);
  campaign.log(
    `  ${sumOf(devices)} readings: ${lost.length} lost, ${reordered.length} out of order, ${repeated} repeated`,
  );
  campaign.log(`  ${Array.from(byWorker, ([name, count]) => `${name} got ${count}`).join(", ")}`);
  for (const detail of lost) campaign.report("missing", detail);
  if (byWorker.size < 4) campaign.report("stuck", "a worker got no reading");
  if (isOrdered) for (const detail of reordered) campaign.report("reordered", detail);
  else if (reordered.length === 0)
    campaign.report("wrong_answer", "the check found nothing without the setting");
}

async function runCase(
  isOrdered: boolean,
  count: number,
  seed: number,
  directory: string,
): Promise<Campaign> {
  const campaign = new Campaign(console.log);
  const cluster = await Cluster.start({ size: 3, testbed: LoopbackTestbed.withSecret(directory) });
  const random = seededRandom(seed);
  const devices = Array.from({ length: count }, (_, at) => new Device(`device-${at}`, cluster, random));
  const file = join(directory, "arrivals.txt");
  const workers: Child[] = [];
  writeFileSync(file, "");
  await campaign.step(async () => {
    if (isOrdered) await askJson(cluster, "/shares?name=ingest", withJson("PUT", { order: "topic" }));
    await play(cluster, devices, file, workers);
    await judge(campaign, devices, file, isOrdered);
  });
  await Promise.all([cluster.close(), ...workers.map((worker) => worker.stop("SIGKILL"))]);
  return campaign;
}

runMain(() => {
  const given = new Options(["only", "devices", "seed"]);
  const seed = given.seed();
  setDeadline(DEADLINE_MS, "ordered-shares campaign");
  console.log(`ordered-shares campaign, --seed ${seed}`);
  return runCases("ordered-shares", given.words("only", CASES), (name, directory) =>
    runCase(name === "ordered", given.number("devices", 1_000), seed, directory),
  );
});
