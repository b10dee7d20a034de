/** Measures the bytes that a node writes to disk, keeps in memory and allocates. Other load on the machine hardly affects these figures. */
import { statSync } from "node:fs";
import { join } from "node:path";
import { output, peakResidentMib } from "../../lib/machine.ts";
import { sourceFile } from "../../lib/paths.ts";
import type { Server } from "../../lib/server.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import { formatNumber } from "../../lib/table.ts";
import { coreMeter } from "../clients/meter.ts";
import { type Broker, type Build, builds, type Contestant } from "../contestants.ts";
import { fill } from "../history/fill.ts";
import type { FleetArgs, FleetReport } from "../loaders/fleet/main.ts";
import { MEASURING, type Plan } from "../loaders/fleet/plan.ts";
import type { Row } from "../report.ts";
import { type DiskCounter, loopDeviceUnavailable, mountCountedDisk } from "../resources/counted-disk.ts";
import type { HeapReading } from "../resources/heap-probe.ts";
import { contest, MARGIN_MS, type Measure, type Part, type Settings, withLoader } from "../rounds.ts";

const DAY_SECONDS = 86_400;
const WARM_UP_SECONDS = 10;

export const pairsOf = (pairs: number, rate: number): Plan => ({
  shape: "pairs",
  publishers: pairs,
  subscribers: pairs,
  rate,
});

/** The default is one round, because these counts barely vary between runs. */
function turnsOf({ given, keys }: Settings): Pick<Settings, "rounds" | "keys"> {
  return { rounds: given.number("rounds", 1), keys };
}

/** Runs a load, and calls `read` after its warm-up and at its end, while the clients are still connected. */
function readAround<Reading>(
  { mqtt }: Broker,
  plan: Plan,
  seconds: number,
  read: () => Promise<Reading>,
): Promise<{ before: Reading; after: Reading; messages: number; proof: string }> {
  const args: FleetArgs = {
    plan,
    nodes: [mqtt],
    dialect: "jangada",
    pids: [],
    warmUpMs: 1000 * Math.min(seconds, WARM_UP_SECONDS),
    measureMs: 1000 * seconds,
  };
  return withLoader("fleet/main", undefined, async (loader) => {
    const [before, { proof }] = await Promise.all([
      loader.child
        .waitForLine((line) => line === MEASURING || undefined, MARGIN_MS, "its warm-up")
        .then(read),
      loader.ask<FleetReport>("run", args, args.measureMs + MARGIN_MS),
    ]);
    return { before, after: await read(), messages: Math.ceil(plan.rate * seconds), proof };
  });
}

interface WriteLoad {
  readonly name: string;
  readonly plan: Plan;
  readonly wantsAcked?: boolean;
}

interface CountedBroker extends Broker {
  readonly count: DiskCounter;
}

const WRITE_LOADS: readonly WriteLoad[] = [
  { name: "50/s, QoS 0, acked", plan: { ...pairsOf(50, 50), isQos0: true }, wantsAcked: true },
  { name: "50/s, QoS 1", plan: pairsOf(50, 50) },
  { name: "one every 3 s, QoS 0", plan: { ...pairsOf(1, 1 / 3), isQos0: true } },
];
/** The size of the file named `reserve`. A new node writes that file once, to set disk space aside for when the disk is full. */
export const RESERVE_BYTES = 48 * 1024 * 1024;
const RESERVE_MS_MAX = 60_000;

/** Returns whether a build has `--durability acked`. Only the build of `--old` may lack it. */
function hasAcked({ program }: Build): boolean {
  if (program === undefined) return true;
  const help = output(process.execPath, [program, "serve", "--help"]);
  if (help === "") throw new Error(`${program} did not print its help in time`);
  return /--durability \S*acked/.test(help);
}

/** Returns nodes that have already preallocated their log and their spare disk space, so that those writes are not measured. */
export function preallocatedNodes(
  settings: Settings,
  variant: string,
  wantsAcked = false,
): Contestant<Broker>[] {
  return builds(settings, variant, async (group, build) => {
    const flags = wantsAcked && hasAcked(build) ? ["--durability", "acked"] : [];
    const server = await group.serve({ ...build, flags });
    await fill(server.mqtt, 50, 1_000);
    const reserve = join(group.directory(0), "reserve");
    const isFilled = (): boolean =>
      (statSync(reserve, { throwIfNoEntry: false })?.size ?? 0) >= RESERVE_BYTES;
    if (!(await waitUntil(isFilled, RESERVE_MS_MAX, 1_000))) throw new Error("the reserve was not filled");
    return server;
  });
}

/** Gives a server its own disk, on which the writes are counted. */
export function onCountedDisk(contestant: Contestant<Broker>): Contestant<CountedBroker> {
  const missing = loopDeviceUnavailable();
  return {
    ...contestant,
    ...(missing === null ? {} : { missing }),
    async start(group) {
      const { directory, count } = await mountCountedDisk(group.undo);
      group.storeIn(directory);
      return { mqtt: (await contestant.start(group)).mqtt, count };
    },
  };
}

/** Measures a server's disk writes, CPU usage and memory under the load of `plan`. */
export function measureWrites(plan: Plan, seconds: number): Measure<CountedBroker> {
  return async (broker, group) => {
    const core = coreMeter(group.pids);
    const { before, after, messages, proof } = await readAround(broker, plan, seconds, async () => ({
      core: core(),
      memory: group.memory,
      ...(await broker.count()),
    }));
    const bytes = after.bytes - before.bytes;
    return {
      dailyGb: (bytes / seconds / 1e9) * DAY_SECONDS,
      // Reading the counters causes one flush itself.
      flushes: Math.max(0, after.flushes - before.flushes - 1) / seconds,
      writtenEach: bytes / messages / 1024,
      core: after.core,
      memory: after.memory,
      proof,
    };
  };
}

function countWrites(settings: Settings, { name, plan, wantsAcked }: WriteLoad): Promise<Row[]> {
  const seconds = settings.given.number("duration", 120);
  return contest(turnsOf(settings), {
    contestants: preallocatedNodes(settings, "", wantsAcked).map(onCountedDisk),
    works: [[`${name}, ${seconds} s`, measureWrites(plan, seconds)]],
    together: true,
  });
}

export const writes: Part = {
  title: "Disk writes",
  note: "Readings of 64 bytes with one subscriber each, counted at the block device under ext4. QoS 1 uses persistent sessions. A build without --durability acked runs with its default.",
  columns: { dailyGb: "written a day", flushes: "flushes a second", writtenEach: "for a message" },
  // The loads are light and each node has its own device, so all run at once.
  run: async (settings) => (await Promise.all(WRITE_LOADS.map((load) => countWrites(settings, load)))).flat(),
};

function readHeap({ child }: Server): Promise<HeapReading> {
  const parse = (line: string): HeapReading | undefined =>
    line.startsWith('{"liveBytes"') ? JSON.parse(line) : undefined;
  const reading = child.waitForLine(parse, MARGIN_MS, "its heap size");
  child.signal("SIGUSR2");
  return reading;
}

export const heap: Part = {
  title: "Heap",
  note: "Pairs with persistent sessions at QoS 1. The live heap is measured after a full garbage collection, less that of the empty node.",
  columns: { liveEach: "live for a client", allocatedEach: "allocated for a message" },
  run(settings) {
    const pairs = Math.ceil(settings.given.number("clients", 8_000) / 2);
    const seconds = settings.given.number("duration", 20);
    const plan = pairsOf(pairs, pairs / 2);
    const measure: Measure<Server> = async (server) => {
      const empty = await readHeap(server);
      const { after, messages, proof } = await readAround(server, plan, seconds, () => readHeap(server));
      return {
        liveEach: (after.liveBytes - empty.liveBytes) / (2 * pairs),
        allocatedEach: after.allocatedBytes / messages,
        proof,
      };
    };
    const nodeArgs = ["--expose-gc", "--import", sourceFile("load/bench/resources/heap-probe.ts")];
    return contest(turnsOf(settings), {
      contestants: builds(settings, "", (group, build) => group.serve({ ...build, nodeArgs })),
      works: [[`${formatNumber(pairs)} pairs, ${formatNumber(plan.rate)}/s, ${seconds} s`, measure]],
    });
  },
};

const READINGS_PER_DEVICE = 1_000;

export const burst: Part = {
  title: "Memory after a burst",
  note: "One client publishes readings at full speed, and the node is then idle. Check: every publish is acknowledged.",
  columns: { memory: "resident", peakMemory: "peak" },
  run(settings) {
    const devices = settings.given.number("devices", 2_000);
    const seconds = settings.given.number("duration", 100);
    const measure: Measure<Server> = async ({ mqtt, child }, group) => {
      await fill(mqtt, devices, READINGS_PER_DEVICE);
      await delay(1000 * seconds);
      return { memory: group.memory, peakMemory: peakResidentMib(child.pid), proof: "ok" };
    };
    return contest(turnsOf(settings), {
      contestants: builds(settings, "", (group, build) => group.serve(build)),
      works: [[`${seconds} s after ${formatNumber(devices * READINGS_PER_DEVICE)} readings`, measure]],
      together: true,
    });
  },
};
