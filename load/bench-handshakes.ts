/**
 * `npm run bench:handshakes -- [--only silent,no-connect,full,resumed,plain] [--silent 1000] [--devices 5000] [--burst 50] [--calm SECONDS]
 * [--rounds 3]`: the latency of a connected client while a crowd arrives at the leader of three nodes. Exits with 1 after an election or a wrong outcome
 * for the crowd; the latency is only reported. With `--control` the client uses a second cluster, as in `bench:return`.
 */
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { HANDSHAKES_TARGET } from "./bench/targets.js";
import { PHASES, type Phase, phasesOf, type Verdict } from "./bench-handshakes/phases.js";
import type { NeighbourReport } from "./bench-return/neighbour.js";
import { Cluster } from "./lib/cluster.js";
import { groupBy } from "./lib/group-by.js";
import { Loader } from "./lib/loader.js";
import { cpuSeconds } from "./lib/machine.js";
import { Options } from "./lib/options.js";
import { middleRound } from "./lib/statistics.js";
import { delay, runMain, setDeadline, temporaryDirectory } from "./lib/support.js";
import { formatMs, formatNumber, formatPercent, renderText, type Table } from "./lib/table.js";
import { LoopbackTerrain } from "./lib/terrain.js";
import { type Certificate, makeCertificate, tlsFlags, trusting } from "./lib/tls.js";

const OPTIONS = ["only", "silent", "devices", "burst", "calm", "rounds"];
/** Each publish is a commit on three nodes: a faster pace leaves the crowd no time on two cores. */
const PROBE_PERIOD_MS = 5;
/** Time for the nodes to end the sessions of a crowd that left. */
const SETTLE_MS = 2_000;
const PHASE_MS_MAX = 180_000;

interface Sample extends Verdict {
  readonly title: string;
  readonly before: NeighbourReport;
  readonly busy: NeighbourReport;
  readonly after: NeighbourReport;
  readonly elections: number;
  readonly crowdCpuShare: number;
}

function startCluster(certificate: Certificate): Promise<Cluster> {
  const directory = temporaryDirectory("handshakes");
  const secret = join(directory, "secret");
  writeFileSync(secret, randomBytes(32).toString("hex"), { mode: 0o600 });
  const flags = ["--cluster-secret-file", secret, ...tlsFlags(certificate)];
  return Cluster.start({ size: 3, terrain: new LoopbackTerrain(directory), flags });
}

async function termOf(cluster: Cluster): Promise<number> {
  const statuses = await cluster.statuses();
  if (statuses.length < cluster.nodes.length) throw new Error("a node does not answer");
  return Math.max(...statuses.map(({ term }) => term));
}

async function measure(
  cluster: Cluster,
  probe: Loader,
  crowd: Loader,
  phases: readonly Phase[],
  calmMs: number,
): Promise<Sample[]> {
  const calm = async (): Promise<NeighbourReport> => {
    await probe.ask("report");
    await delay(calmMs);
    return probe.ask("report");
  };
  const samples: Sample[] = [];
  // A cold node would raise the first calm p99 and flatter the ratio.
  await delay(4 * calmMs);
  let before = await calm();
  for (const { title, run } of phases) {
    const term = await termOf(cluster);
    await probe.ask("report");
    const [startedAt, cpuBefore] = [performance.now(), cpuSeconds(crowd.child.pid)];
    const verdict = await run();
    const crowdCpuShare =
      ((cpuSeconds(crowd.child.pid) - cpuBefore) * 1000) / (performance.now() - startedAt);
    const busy = await probe.ask<NeighbourReport>("report");
    await crowd.ask("drop");
    await delay(SETTLE_MS);
    const after = await calm();
    samples.push({
      ...verdict,
      title,
      before,
      busy,
      after,
      crowdCpuShare,
      elections: (await termOf(cluster)) - term,
    });
    console.log(`  ${title}: ${verdict.text}, p99 ${formatMs(busy.acknowledged.p99Ms)}`);
    before = after;
  }
  return samples;
}

const p99 = ({ acknowledged }: NeighbourReport): number => acknowledged.p99Ms;
const ratioOf = ({ before, busy, after }: Sample): number => p99(busy) / ((p99(before) + p99(after)) / 2);

/** From the rounds of one crowd. */
function rowOf(samples: readonly Sample[]): string[] {
  const { round, ratio, ratios } = middleRound(samples, ratioOf);
  const { title, before, busy, after, crowdCpuShare } = round;
  const { ok, text } = samples.find((sample) => !sample.ok) ?? round;
  const elections = samples.reduce((sum, sample) => sum + sample.elections, 0);
  return [
    title,
    ...[before, busy, after].map(p99).map(formatMs),
    `${ratio.toFixed(2)}x`,
    ratios,
    ok && ratio <= HANDSHAKES_TARGET ? "met" : "missed",
    formatMs(busy.acknowledged.p50Ms),
    formatNumber(busy.publishes),
    String(elections),
    formatPercent(crowdCpuShare),
    ok ? text : `FAILED: ${text}`,
  ];
}

function tableOf(samples: readonly Sample[], calmMs: number): Table {
  return {
    title: "A connected client's time to PUBACK while a crowd arrives",
    columns: [
      "crowd",
      "p99 before",
      "meanwhile",
      "after",
      "ratio",
      "each round",
      `at most ${HANDSHAKES_TARGET}x`,
      "p50 meanwhile",
      "samples",
      "elections",
      "crowd CPU",
      "outcome",
    ],
    rows: [...groupBy(samples, ({ title }) => title).values()].map(rowOf),
    notes: [
      `The client publishes at QoS 1 over TLS every ${PROBE_PERIOD_MS} ms without waiting for answers. The ratio is to the mean p99 of the ${calmMs / 1000} calm seconds before and after; their difference shows the noise. A row is the round with the middle ratio, with the elections of all; each round has a new cluster.`,
      "The client and the whole crowd connect to the leader of three nodes with encrypted peers. The crowd is one process at the lowest priority that dials as fast as it can. Its time includes its own half of each handshake; on a busy machine it starves and misses the handshake deadline. Devices offer X25519, have clean sessions and no login, and retry after a second.",
    ],
  };
}

async function runRound(given: Options, calmMs: number): Promise<Sample[]> {
  const only = given.words("only", PHASES);
  const sizes = {
    silent: given.number("silent", 1_000),
    devices: given.number("devices", 5_000),
    burst: given.number("burst", 50),
  };
  const certificate = await makeCertificate();
  const cluster = await startCluster(certificate);
  const control = given.has("control") ? await startCluster(certificate) : null;
  const probe = await Loader.start("../bench-return/neighbour");
  const crowd = await Loader.startInBackground("crowd");
  try {
    const leader = await cluster.leader();
    const mqtts = trusting(leader.mqtts, certificate);
    const probed = (await control?.leader()) ?? leader;
    await probe.ask("start", { ...trusting(probed.mqtts, certificate), periodMs: PROBE_PERIOD_MS });
    const phases = phasesOf(only, { crowd, mqtt: leader.mqtt, mqtts, ...sizes });
    return await measure(cluster, probe, crowd, phases, calmMs);
  } finally {
    await Promise.all([crowd.stop(), probe.stop(), cluster.close(), control?.close()]);
  }
}

async function main(): Promise<number> {
  const given = new Options(OPTIONS, ["control"]);
  const calmMs = given.number("calm", 5) * 1000;
  const rounds = given.number("rounds", 3);
  setDeadline(rounds * (PHASES.length + 2) * (PHASE_MS_MAX + calmMs), "bench:handshakes");
  const samples: Sample[] = [];
  for (let round = 0; round < rounds; round += 1) samples.push(...(await runRound(given, calmMs)));
  console.log(`\n${renderText(tableOf(samples, calmMs))}`);
  if (given.has("control"))
    console.log("Control: the client used a second cluster, which the crowd did not touch.");
  return samples.every(({ ok, elections }) => ok && elections === 0) ? 0 : 1;
}

runMain(main);
