/**
 * Fills all buffers of one member at once, under a kernel memory limit. Their limits add up to more than its memory.
 * The member has a large state, and sends a snapshot as the leader or installs one as a follower. It may refuse work,
 * but must not die or lose an acknowledged message, and must serve normally afterwards.
 *
 * A follower that is far behind refuses most clients, so its buffers are full only before and after its catch-up.
 *
 * Each load first runs alone, and the member's metrics have to show that it fills its buffer. With `--old`, these
 * rounds show what an earlier release accepts. `--no-alone` skips them.
 */
import { strict as assert } from "node:assert";
import { readFileSync, statSync } from "node:fs";
import { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { askOnce } from "../../lib/http-client.ts";
import type { Options } from "../../lib/options.ts";
import { ProxyNetwork } from "../../lib/proxy-network.ts";
import { delay, inParallel } from "../../lib/support.ts";
import { Campaign, PATIENCE_MS, runCases, until } from "../harness/campaign.ts";
import { Fleet } from "../harness/fleet.ts";
import { BufferWatch, TOGETHER, WRITE_QUEUE } from "./buffer-watch.ts";
import { LimitedTestbed } from "./limited-testbed.ts";
import { assertRecovered, MixedLoad, PICTURE_BYTES } from "./mixed-load.ts";
import { readResponsesLate, readStreamLate, uploadOverHttp, uploadOverMqtt } from "./slow-clients.ts";

type Role = "leader" | "follower";

/** The state grows to this fraction of the member's limit. The rest is left for the load's connections and topics. */
const STATE_RATIO = 0.75;
/** With these flags, the leader has usually compacted its log after `PICTURE_COUNT`. */
const SHORT_LOG = ["--snapshot-log-bytes", "34MiB", "--log-segment-bytes", "17MiB"];
const PICTURE_COUNT = 200;
/** The load runs for this long before the follower returns, so that the buffers are full when it does. */
const LEAD_MS = 5_000;
/**
 * The kernel takes megabytes for each stalled stream before the node has to buffer any. A busy machine may need even
 * longer for that, so only the MQTT uploads have to fill the connections' buffers.
 */
const STREAM_STALL_MS = 25_000;
/** An overloaded member transfers less than 2 MB of the snapshot per second. */
const SNAPSHOT_TIMEOUT_MS = 3 * PATIENCE_MS;
const RECEIVING = "left by snapshot";
const INSTALLED = "this node replaced its state with a snapshot from a peer";
const SMALL_LATE_MS = 4_000;
const SMALL_BODY = Buffer.alloc(60_000, "x");
const RETRY_MS = 500;
const PICTURES = "/topics/pictures/messages";

interface Load {
  /** The number of clients. Each repeats its work, which resolves with whether the member accepted it. */
  readonly clients: number;
  readonly work: (client: number) => Promise<boolean>;
  /** The gauge of the buffer that the load fills. */
  readonly fills?: string;
}

function loadsOf(
  { http, mqtt }: ClusterNode,
  other: ClusterNode,
  mixed: MixedLoad,
  maps: number,
): Record<string, Load> {
  return {
    "stalled-streams": {
      clients: 60,
      work: (client) =>
        readStreamLate(http, `/stream?topic=pictures&from=${mixed.pictureIds[2 * client]}`, STREAM_STALL_MS),
    },
    replays: { clients: 60, work: () => readStreamLate(http, "/stream?topic=pictures&last=20") },
    "mqtt-uploads": {
      clients: 64,
      work: () => mixed.sendPictureWith((payload) => uploadOverMqtt(mqtt, "pictures", payload)),
      fills: "buffers_used_bytes",
    },
    "http-uploads": {
      clients: 64,
      work: () => mixed.sendPictureWith((payload) => uploadOverHttp(http, PICTURES, payload)),
      fills: "buffers_upload_bytes",
    },
    "small-uploads": {
      clients: 100,
      // These reserve no memory. They arrive once the large ones have filled the pool, and so exceed it.
      work: () => uploadOverHttp(http, "/topics/small/messages", SMALL_BODY, SMALL_LATE_MS),
    },
    latest: {
      clients: 1,
      work: () => mixed.moveCars(other.http).then(() => true),
      fills: "buffers_latest_bytes",
    },
    // A follower closes its streams while it is cut off, which would leave the buffer of `latest` empty.
    maps: { clients: maps, work: () => mixed.reopenMap(http, maps) },
    batches: { clients: 20, work: () => mixed.sendBatch(http), fills: WRITE_QUEUE },
    charts: { clients: 12, work: () => readResponsesLate(http, mixed.chartPath, 3) },
    history: {
      clients: 5,
      work: () => readResponsesLate(http, `${PICTURES}?limit=1000`, 1),
      fills: "buffers_response_bytes",
    },
    imports: { clients: 4, work: () => mixed.importReadings(http) },
  };
}

/** Runs a load once, and then until `isDone` returns true, and returns a line that says how much of it was accepted. */
async function repeat(name: string, { clients, work }: Load, isDone: () => boolean): Promise<string> {
  let [accepted, refused] = [0, 0];
  await inParallel(clients, clients, async (client) => {
    do {
      if (await work(client)) accepted += 1;
      else refused += 1;
      await delay(RETRY_MS);
    } while (!isDone());
  });
  return `${name}: ${accepted} accepted, ${refused} refused`;
}

/** Stores the state, and the readings for the charts. */
async function prepare(node: ClusterNode, mixed: MixedLoad, fleet: Fleet): Promise<void> {
  const stateBytes = (): Promise<number> => node.metric('jangada_memory_used_bytes{holder="state"}');
  await mixed.moveCars(node.http);
  await inParallel(3, 1, () => until("an import is accepted", () => mixed.importReadings(node.http)));
  const wantedBytes = STATE_RATIO * (await node.metric("jangada_memory_limit_bytes"));
  while ((await stateBytes()) < wantedBytes) {
    const devices = fleet.acknowledged.size + 1_000;
    await fleet.grow(node, () => fleet.acknowledged.size >= devices);
  }
}

async function run(cluster: Cluster, testbed: LimitedTestbed, role: Role, given: Options): Promise<Campaign> {
  const campaign = new Campaign(console.log);
  const [mixed, fleet] = [new MixedLoad(), new Fleet(32)];
  const leader = await cluster.leader();
  const [other, lagging] = cluster.nodes.filter((node) => node !== leader);
  assert(other !== undefined && lagging !== undefined);
  const target = role === "leader" ? leader : lagging;
  const maps = given.number("streams", 60);
  const loads = Object.entries(loadsOf(target, other, mixed, maps));
  const sendPictures = (): Promise<void> =>
    inParallel(PICTURE_COUNT, 4, () => until("a picture is accepted", () => mixed.sendPicture(leader.http)));
  /** Runs the tasks at once, logs their outcomes and the member's peaks, and checks that `gauge` was filled. */
  const watched = (tasks: () => Promise<string>[], gauge?: string): Promise<void> =>
    campaign.step(async () => {
      const watch = new BufferWatch(target, testbed.groups, testbed.limitMib);
      const outcomes = await Promise.allSettled(tasks());
      watch.stop();
      for (const outcome of outcomes) if (outcome.status === "fulfilled") campaign.log(`  ${outcome.value}`);
      campaign.log(`    ${watch.summary()}`);
      for (const { id, running } of cluster.nodes)
        assert(running, `node ${id} has ended; killed by the kernel: ${testbed.groups.hasKilled}`);
      for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
      // An earlier release lacks some of the gauges.
      if (gauge !== undefined && !given.has("old")) watch.assertFilled(gauge);
    });

  await campaign.step(async () => {
    await prepare(leader, mixed, fleet);
    await sendPictures();
    assert.equal(await cluster.waitUntilEqual(PATIENCE_MS), null);
    await inParallel(maps, 16, () => until("a stream opens", () => mixed.openMap(target.http)));
    campaign.log(`  node ${target.id} has ${fleet.acknowledged.size} retained messages`);
  });
  const alone = async (name: string, load: Load): Promise<string> => {
    const outcome = await repeat(`${name} alone`, load, () => true);
    // A follower may apply a write long after its acknowledgement, and fills its buffer only then.
    assert.equal(await cluster.waitUntilEqual(PATIENCE_MS), null);
    await delay(RETRY_MS);
    return outcome;
  };
  if (!given.has("no-alone"))
    for (const [name, load] of loads) await watched(() => [alone(name, load)], load.fills);

  await campaign.step(async () => {
    await cluster.testbed.cut(lagging.id, "both");
    // The follower needs a snapshot only once the leader's log is shorter than what it has missed.
    let missedBytes = 0;
    do {
      await sendPictures();
      missedBytes += PICTURE_COUNT * PICTURE_BYTES;
    } while ((await leader.metric("jangada_raft_log_bytes")) >= missedBytes);
  });
  let isDone = false;
  // The log is read, because an overloaded member may take long to serve its metrics.
  const logBytes = statSync(lagging.place.logFile).size;
  const hasLogged = (text: string): boolean => readFileSync(lagging.place.logFile).includes(text, logBytes);
  const untilInstalled = (): Promise<void> =>
    until(
      "the follower has installed a snapshot",
      () => !lagging.running || hasLogged(INSTALLED),
      SNAPSHOT_TIMEOUT_MS,
    );
  const catchUp = async (): Promise<string> => {
    await delay(LEAD_MS);
    await cluster.testbed.heal();
    // A follower needs the most memory when it installs the snapshot. A leader needs the same for each chunk, and may
    // take minutes for all of them while it is overloaded.
    if (role === "follower") await untilInstalled();
    else await until("the follower receives a snapshot", () => hasLogged(RECEIVING) || hasLogged(INSTALLED));
    await delay(1_000 * given.number("seconds", 60));
    return "all at once, with a catch-up by snapshot";
  };
  await watched(
    () => [
      catchUp().finally(() => (isDone = true)),
      ...loads.map(([name, load]) => repeat(name, load, () => isDone)),
    ],
    TOGETHER,
  );

  await campaign.step(async () => {
    await untilInstalled();
    await assertRecovered(cluster, mixed);
    assert.equal((await askOnce(target.http, "GET", mixed.chartPath)).status, 200);
    campaign.reportAll("retained messages", await fleet.check(target));
    campaign.log(`  afterwards, every member serves and has ${mixed.acknowledged}`);
  });
  mixed.closeMaps();
  return campaign;
}

export function fillAllBuffers(role: Role, given: Options): Promise<number> {
  return runCases("flood", [`buffers-of-${role}`], async (_name, directory) => {
    const testbed = new LimitedTestbed(directory, given);
    try {
      const network = new ProxyNetwork(testbed, "hello");
      const cluster = await Cluster.start({ size: 3, testbed: network, flags: SHORT_LOG });
      return await run(cluster, testbed, role, given).finally(() => cluster.close());
    } finally {
      await testbed.groups.close();
    }
  });
}
