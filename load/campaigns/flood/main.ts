/**
 * `npm run campaign flood -- [--only CASES] [--memory 256] [--old BUILT_CHECKOUT]` floods nodes under
 * the kernel's memory limit.
 *
 * - `readings [--topics 5000] [--readings 10000000]`: one publisher floods a node. The node then compresses the
 *   readings, sends a backup, serves series, and starts again after a kill.
 * - `mixed [--streams 1000]`: see mixed.ts.
 * - `workers [--seconds 60]`: see workers.ts.
 * - `buffers-of-leader`, `buffers-of-follower` `[--seconds 60] [--streams 60] [--no-alone]`: see all-buffers.ts.
 */

import { strict as assert } from "node:assert";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { bytesUnder } from "../../lib/disk-use.ts";
import { askOnce } from "../../lib/http-client.ts";
import { openBatchPublisher } from "../../lib/mqtt-socket.ts";
import { Options } from "../../lib/options.ts";
import { type Server, startServer } from "../../lib/server.ts";
import {
  delay,
  inParallel,
  runMain,
  seededRandom,
  temporaryDirectory,
  waitUntil,
} from "../../lib/support.ts";
import { hasMemoryGroups, MemoryGroups } from "../harness/memory-groups.ts";
import { drainBackup } from "../harness/probes.ts";
import { fillAllBuffers } from "./all-buffers.ts";
import { floodWithMixedLoad } from "./mixed.ts";
import { floodWithWorkers } from "./workers.ts";

const MIB = 1024 * 1024;
/** The publisher keeps more messages in flight than the node reads, so that the node has to apply backpressure. */
const UNDER_WAY = 20_000;
const PER_WRITE = 1_000;
const SERIES = 200;
const PATIENCE_MS = 300_000;

const topicOf = (device: number): string => `fleet/${device}/reading`;

async function flood(node: Server, topics: number, readings: number): Promise<string> {
  const random = seededRandom(1);
  const publisher = await openBatchPublisher(node.mqtt, "flood");
  for (let sent = 0; sent < readings; sent += 1) {
    const [temperature, rssi] = [(18 + 4 * random()).toFixed(2), Math.floor(50 + 25 * random())];
    const reading = `{"temperature":${temperature},"humidity":${40 + (sent % 20)},"round":${Math.floor(sent / topics)},"rssi":-${rssi}}`;
    if (publisher.add(topicOf(sent % topics), Buffer.from(reading)) === PER_WRITE)
      await publisher.flush(UNDER_WAY);
  }
  await publisher.flush();
  publisher.close();
  return `${readings} readings acknowledged`;
}

/** Waits until the store is compressed, except for its newest file. Up to a quarter of a large store may also remain uncompressed. */
async function awaitPacking({ http }: Server, dataDir: string): Promise<string> {
  const folder = join(dataDir, "groups/0/messages");
  let [stored, packed] = [0, 0];
  const isPacked = async (): Promise<boolean> => {
    // The newest file still grows after the last acknowledgement, until the messages in memory are written.
    const newest = readdirSync(folder)
      .sort()
      .findLast((name) => name.endsWith(".seg"));
    const newestMib = Math.ceil(bytesUnder(join(folder, String(newest))) / MIB);
    const { body } = await askOnce(http, "GET", "/metrics");
    const mib = (name: string): number => Number(new RegExp(`^${name} (.*)`, "m").exec(body)?.[1]) / MIB;
    [stored, packed] = [mib("jangada_store_bytes"), mib("jangada_store_packed_bytes")];
    return packed > 0 && stored - packed <= Math.max(stored / 4, newestMib);
  };
  assert(await waitUntil(isPacked, PATIENCE_MS, 1_000), `${packed} of ${stored} MiB are packed`);
  return `${Math.round(packed)} of ${Math.round(stored)} MiB packed`;
}

/** Queries time series, and checks that each counts every reading of its topic. */
async function askSeries({ http }: Server, topics: number, readings: number): Promise<string> {
  await inParallel(SERIES, 8, async (nth) => {
    const device = Math.floor((nth * topics) / SERIES);
    const { status, body } = await askOnce(http, "GET", `/topic/series?topic=${topicOf(device)}&field=round`);
    assert(status === 200, `a series got ${status} ${body}`);
    const { points } = JSON.parse(body) as { points: { count: number }[] };
    const count = points.reduce((sum, point) => sum + point.count, 0);
    assert(count === Math.ceil((readings - device) / topics), `${topicOf(device)} has ${count} readings`);
  });
  return `${SERIES} whole series`;
}

async function floodWithReadings(given: Options): Promise<number> {
  const [topics, readings] = [given.number("topics", 5_000), given.number("readings", 10_000_000)];
  const groups = new MemoryGroups();
  let peakMib = 0;
  const watch = setInterval(() => (peakMib = Math.max(peakMib, groups.usedMib)), 50);
  const step = async (work: () => Promise<string>): Promise<void> => {
    const beganMs = performance.now();
    peakMib = 0;
    const outcome = await work();
    const seconds = Math.round((performance.now() - beganMs) / 1_000);
    console.log(
      `${outcome}: ${seconds} s, at most ${Math.round(peakMib)} MiB, then ${Math.round(groups.usedMib)}`,
    );
  };
  const options = {
    dataDir: temporaryDirectory("flood"),
    program: given.oldProgram(),
    flags: ["--retention-bytes", "100GiB"],
    launcher: groups.add(given.number("memory", 256)),
  };
  let node: Server | undefined;
  try {
    const first = await startServer(options);
    node = first;
    await step(() => flood(first, topics, readings));
    await step(() => awaitPacking(first, options.dataDir));
    await step(async () => {
      const [series] = await Promise.all([askSeries(first, topics, readings), drainBackup(first.http)]);
      return `a backup, and ${series}`;
    });
    await first.child.stop("SIGKILL");
    await step(async () => {
      node = await startServer(options);
      return `after a kill, ${await askSeries(node, topics, readings)}`;
    });
    console.log("violations 0");
    return 0;
  } catch (error) {
    await delay(500);
    console.log(
      `violation: ${String(error)}\nkilled by the kernel: ${groups.hasKilled}\n${node?.child.tail ?? ""}`,
    );
    return 1;
  } finally {
    clearInterval(watch);
    await node?.child.stop("SIGKILL");
    await groups.close();
  }
}

async function main(): Promise<number> {
  const given = new Options(
    ["only", "memory", "topics", "readings", "streams", "seconds", "old"],
    ["no-alone"],
  );
  assert(hasMemoryGroups(), "memory groups (v1) need root on Linux");
  const cases = {
    readings: floodWithReadings,
    mixed: floodWithMixedLoad,
    workers: floodWithWorkers,
    "buffers-of-leader": () => fillAllBuffers("leader", given),
    "buffers-of-follower": () => fillAllBuffers("follower", given),
  };
  let exitCode = 0;
  for (const name of given.words("only", Object.keys(cases) as (keyof typeof cases)[]))
    exitCode = Math.max(exitCode, await cases[name](given));
  return exitCode;
}

runMain(main);
