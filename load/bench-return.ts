/**
 * `npm run bench:return -- [--sizes 1000,5000,20000] [--messages 10] [--rounds 3] [--old BUILT_CHECKOUT] [--profile] [--control]`: kept sessions with
 * `dev/ID/#` return at once to the messages that came for each. Measures the time until all are served, and the latency of a connected client.
 * With `--control` that client uses a second node, so its latency shows the part that comes from sharing a machine.
 */
import { mkdirSync } from "node:fs";
import type { FleetArgs, PublishArgs, ReturnArgs, ReturnReport } from "./bench-return/devices.js";
import type { NeighbourReport, Percentiles } from "./bench-return/neighbour.js";
import { Loader } from "./lib/loader.js";
import { cpuSeconds } from "./lib/machine.js";
import { Options } from "./lib/options.js";
import { builtFile } from "./lib/paths.js";
import { type Server, startServer } from "./lib/server.js";
import { median, middleRound } from "./lib/statistics.js";
import { delay, removeDirectory, runMain, setDeadline, temporaryDirectory } from "./lib/support.js";
import { formatMs, formatNumber, renderText, type Table } from "./lib/table.js";
import { describeProfiles } from "./profile.js";

/** Neither the node nor the devices' process may have more descriptors than 20,000 on many machines; both need some for files. */
const OPEN_MAX = 19_500;
/** The neighbour's acknowledgements are timed this long before the devices come back. */
const CALM_MS = 5_000;
const TIMEOUT_MS = 1_800_000;
const GRACE_MS = 20_000;

interface Build {
  readonly name: string;
  readonly program: string;
}

interface Sample {
  readonly returned: ReturnReport;
  /** Processor seconds that the node took meanwhile, all its threads together. */
  readonly cpuSeconds: number;
  readonly calm: NeighbourReport;
  readonly busy: NeighbourReport;
}

interface Trial {
  readonly count: number;
  readonly messages: number;
  readonly profileDir: string | undefined;
  /** The connected client's node, if that is not the one that the devices return to. */
  readonly control: Server | null;
}

async function measure(build: Build, { count, messages, profileDir, control }: Trial): Promise<Sample> {
  const dataDir = temporaryDirectory("return");
  const nodeArgs = profileDir === undefined ? [] : ["--cpu-prof", `--cpu-prof-dir=${profileDir}`];
  const server = await startServer({
    dataDir,
    program: build.program,
    nodeArgs,
  });
  const devices = await Loader.startInBackground("../bench-return/devices");
  const neighbour = await Loader.start("../bench-return/neighbour");
  try {
    const fleet: FleetArgs = { ...server.mqtt, count };
    const told: PublishArgs = { ...fleet, messages };
    await devices.ask("make", fleet, TIMEOUT_MS);
    await devices.ask("publish", told, TIMEOUT_MS);
    await neighbour.ask("start", (control ?? server).mqtt);
    await delay(CALM_MS);
    await neighbour.ask("report");
    await delay(CALM_MS);
    const calm = await neighbour.ask<NeighbourReport>("report");
    const args: ReturnArgs = { ...told, openMax: OPEN_MAX };
    const cpuBefore = cpuSeconds(server.child.pid);
    const returned = await devices.ask<ReturnReport>("back", args, TIMEOUT_MS);
    const usedSeconds = cpuSeconds(server.child.pid) - cpuBefore;
    const busy = await neighbour.ask<NeighbourReport>("report");
    return { returned, cpuSeconds: usedSeconds, calm, busy };
  } finally {
    await devices.stop();
    await neighbour.stop();
    // A profile is only written when the process ends by itself.
    await server.child.stop(profileDir === undefined ? "SIGKILL" : "SIGTERM", GRACE_MS);
    removeDirectory(dataDir);
  }
}

const cell = ({ p50Ms, p99Ms }: Percentiles): string => `${formatMs(p50Ms)} / ${formatMs(p99Ms)}`;

const ratioOf = ({ calm, busy }: Sample): number => busy.acknowledged.p99Ms / calm.acknowledged.p99Ms;

function rowOf(name: string, count: number, samples: readonly Sample[]): string[] {
  const { round: sample, ratio, ratios } = middleRound(samples, ratioOf);
  const { returned, calm, busy } = sample;
  return [
    `${formatNumber(count)} devices${name === "" ? "" : `, ${name}`}`,
    `${formatNumber(returned.halfSeconds)} s`,
    `${formatNumber(returned.seconds)} s`,
    `${formatNumber(sample.cpuSeconds)} s`,
    formatMs((sample.cpuSeconds * 1000) / count),
    cell(calm.acknowledged),
    cell(busy.acknowledged),
    `${ratio.toFixed(1)}x`,
    ratios,
    cell(calm.delivered),
    cell(busy.delivered),
    `${formatNumber(returned.repeated)} / ${formatNumber(returned.retries)}`,
  ];
}

async function main(): Promise<number> {
  const given = new Options(["sizes", "messages", "rounds", "old"], ["profile", "control"]);
  const sizes = given.numbers("sizes", [1_000, 5_000, 20_000]);
  const messages = given.number("messages", 10);
  const rounds = given.number("rounds", 3);
  const present: Build = { name: "", program: builtFile("jangada.js") };
  const program = given.oldProgram();
  const old: Build | null = program === undefined ? null : { name: "old build", program };
  setDeadline(rounds * sizes.length * (old === null ? 1 : 2) * TIMEOUT_MS, "bench:return");
  const control = given.has("control") ? await startServer({ dataDir: temporaryDirectory("control") }) : null;
  const rows: string[][] = [];
  for (const count of sizes) {
    const builds = old === null ? [present] : [present, old];
    const sides = builds.map((build) => ({ build, samples: [] as Sample[] }));
    // The builds take turns, so that a noisy minute hits both.
    for (let round = 0; round < rounds; round += 1) {
      for (const { build, samples } of sides) {
        const profileDir = given.has("profile") ? temporaryDirectory("profile") : undefined;
        if (profileDir !== undefined) mkdirSync(profileDir, { recursive: true });
        const sample = await measure(build, { count, messages, profileDir, control });
        const row = rowOf(build.name, count, [sample]);
        console.log(`  ${row.join(", ")}`);
        if (profileDir !== undefined) console.log(describeProfiles(profileDir, row[0] ?? ""));
        samples.push(sample);
      }
    }
    rows.push(...sides.map(({ build, samples }) => rowOf(build.name, count, samples)));
    const [ours, theirs] = sides.map(({ samples }) =>
      median(samples.map(({ returned }) => returned.seconds)),
    );
    if (ours !== undefined && theirs !== undefined)
      console.log(
        `  ${formatNumber(count)} devices: ${formatNumber(theirs / ours)} times as fast as the old build`,
      );
  }
  await control?.child.stop("SIGKILL");
  const table: Table = {
    title: `Devices that come back to ${messages} messages each`,
    columns: [
      "",
      "half served",
      "all served",
      "processor",
      "a device",
      "PUBACK before",
      "meanwhile",
      "p99 ratio",
      "each round",
      "live message before",
      "meanwhile",
      "repeated / retries",
    ],
    rows,
    notes: [
      "Times of a client that stayed connected: median / 99th percentile. Servers and clients share all cores; the devices have the lowest priority. A row is the round with the middle ratio; each round has a new node.",
      ...(control === null
        ? []
        : ["Control: the client used a second node, which the devices did not touch."]),
    ],
  };
  console.log(`\n${renderText(table)}`);
  return 0;
}

runMain(main);
