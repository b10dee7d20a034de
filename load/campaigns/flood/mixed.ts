/**
 * Floods three members that each run under a kernel memory limit. The load mixes large batches, pictures, imports and
 * latest-value streams that all have different filters. It doubles in each round, until the members refuse some of it.
 * In each round, one member also has to catch up on 60 MB. No member may die or lose an acknowledged message, and all
 * must accept work afterwards.
 */
import { strict as assert } from "node:assert";
import { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import type { Options } from "../../lib/options.ts";
import { inParallel } from "../../lib/support.ts";
import { Campaign, runCases, until } from "../harness/campaign.ts";
import type { MemoryGroups } from "../harness/memory-groups.ts";
import { LimitedTestbed } from "./limited-testbed.ts";
import { assertRecovered, MixedLoad } from "./mixed-load.ts";

/** The round in which the load reaches `--streams` streams and `BATCHES` concurrent batches. The campaign never stops before this round. */
const FULL_ROUND = 2;
const ROUNDS_MAX = 6;
const BATCHES = 40;
const MISSED_PICTURES = 120;

/** The members' roles: `busy` gets the streams and batches, `other` gets only pictures and imports, and the third catches up. */
type Roles = Readonly<Record<"busy" | "other" | "lagging", ClusterNode>>;

async function runRound(
  { busy, other, lagging }: Roles,
  load: MixedLoad,
  streams: number,
  batches: number,
): Promise<void> {
  const repeat = (count: number, atOnce: number, send: () => Promise<unknown>): Promise<unknown> =>
    inParallel(count, atOnce, async () => void (await send()));
  await repeat(streams - load.maps.size, 16, () => load.openMap(busy.http));
  await lagging.kill();
  await repeat(MISSED_PICTURES, 4, () => until("a picture is accepted", () => load.sendPicture(other.http)));
  const results = await Promise.allSettled([
    lagging.start(),
    load.moveCars(other.http),
    repeat(batches, batches, () => load.sendBatch(busy.http)),
    ...[busy, other].flatMap(({ http }) => [
      repeat(batches, batches, () => load.sendPicture(http)),
      repeat(batches / 10, 2, () => until("an import is accepted", () => load.importReadings(http))),
    ]),
  ]);
  for (const result of results) if (result.status === "rejected") throw result.reason;
}

async function run(cluster: Cluster, groups: MemoryGroups, streams: number): Promise<Campaign> {
  const campaign = new Campaign(console.log);
  const load = new MixedLoad();
  const busy = await cluster.leader();
  const [other, lagging] = cluster.nodes.filter((node) => node !== busy);
  assert(other !== undefined && lagging !== undefined);
  campaign.log(`  node ${busy.id} leads and has the streams, node ${lagging.id} catches up`);
  let peaksMib: number[] = [];
  const watch = setInterval(() => {
    peaksMib = groups.eachUsedMib.map((mib, at) => Math.max(Math.round(mib), peaksMib[at] ?? 0));
  }, 20);
  const step = (name: string, work: () => Promise<void>): Promise<void> =>
    campaign.step(async () => {
      peaksMib = [];
      await campaign.step(work);
      const refused = JSON.stringify(Object.fromEntries(load.refusals));
      campaign.log(`  ${name}: at most ${peaksMib.join(", ")} MiB; ${load.acknowledged}; refused ${refused}`);
      for (const { id, running } of cluster.nodes)
        assert(running, `node ${id} has ended; killed by the kernel: ${groups.hasKilled}`);
    });
  const isRefused = (): boolean => load.refusals.has("overloaded") || load.refusals.has("memory_full");
  for (let round = 1; round <= FULL_ROUND || (round <= ROUNDS_MAX && !isRefused()); round += 1) {
    const [open, batches] = [streams, BATCHES].map((full) => Math.ceil(full * 2 ** (round - FULL_ROUND))) as [
      number,
      number,
    ];
    load.refusals.clear();
    await step(`${open} streams, ${batches} batches`, () =>
      runRound({ busy, other, lagging }, load, open, batches),
    );
  }
  await step("afterwards", async () => {
    assert(isRefused(), "the load was never refused");
    load.refusals.clear();
    await assertRecovered(cluster, load);
  });
  clearInterval(watch);
  load.closeMaps();
  return campaign;
}

export function floodWithMixedLoad(given: Options): Promise<number> {
  return runCases("flood", ["mixed"], async (_name, directory) => {
    const testbed = new LimitedTestbed(directory, given);
    try {
      const cluster = await Cluster.start({ size: 3, testbed });
      return await run(cluster, testbed.groups, given.number("streams", 1_000)).finally(() =>
        cluster.close(),
      );
    } finally {
      await testbed.groups.close();
    }
  });
}
