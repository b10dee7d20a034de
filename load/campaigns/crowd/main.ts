/**
 * Connects, moves and disconnects thousands of clients on nodes with default settings. It exits with 1 after a wrong
 * outcome, a needless election or a failover of more than 2 s. Other times are only reported.
 *
 *   npm run campaign crowd -- [--only plain,tls,silent,streams,kills] [--nodes 3] [--plain 18000] [--tls 5000] [--rate 2000]
 *     [--silent 1000] [--streams 15000] [--kills 12]
 *
 * `--rate` is the total number of messages a second.
 */

import { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { Loader } from "../../lib/loader.ts";
import { Options } from "../../lib/options.ts";
import type { Address } from "../../lib/server.ts";
import { median } from "../../lib/statistics.ts";
import { delay, runMain, setDeadline, temporaryDirectory } from "../../lib/support.ts";
import { formatMs, formatNumber, renderText } from "../../lib/table.ts";
import { LoopbackTestbed } from "../../lib/testbed.ts";
import { makeCertificate, tlsFlags, trusting } from "../../lib/tls.ts";
import { History } from "../harness/history.ts";
import { publishDuring } from "../harness/publishers.ts";
import type { FleetReport, SilentReport } from "./devices.ts";

// Each scenario is a few steps on a new cluster, and each step is one row of the report.

/** How long a client that stays connected waited for its acknowledgements. */
interface Waits {
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly longestMs: number;
  /** Whether the connection stayed open, and every publish was acknowledged. */
  readonly isWhole: boolean;
}

interface Outcome {
  readonly text: string;
  readonly isRight: boolean;
}

interface Step extends Outcome {
  readonly title: string;
  readonly waits: Waits;
  /** The longest event loop delay of any node. */
  readonly longestTurnMs: number;
  /** The number of new Raft terms, apart from those needed to replace a killed leader. */
  readonly elections: number;
}

interface Stage {
  readonly cluster: Cluster;
  readonly devices: Loader;
  /** Returns the node's port that the devices connect to, which is either plain or TLS. */
  readonly portOf: (node: ClusterNode) => Address;
  readonly count: number;
  readonly report: (step: Step) => void;
}

const STEP_MS_MAX = 150_000;
/** How soon a silent connection must be closed: the node's handshake timeout of 5 s, plus a second of slack. */
const SILENT_MS = 6_000;
/** How long to keep watching after a step. The node has to remove many subscriptions, which could trigger an election. */
const AFTERMATH_MS = 5_000;
const RESUME_MS_MAX = 2_000;
const WITNESS_PER_SECOND = 50;
const NO_OUTCOME: Outcome = { text: "", isRight: true };

const STREAMS = 'jangada_connections{edge="sse"}';
/** The metric for the longest event loop delay since the previous scrape. */
const LONGEST_TURN = "nodejs_eventloop_lag_max_seconds";

async function longestTurnMsOf({ running }: Cluster): Promise<number> {
  return 1_000 * Math.max(...(await Promise.all(running.map((node) => node.metric(LONGEST_TURN)))));
}

async function termOf(cluster: Cluster): Promise<number> {
  await cluster.leader();
  return Math.max(...(await cluster.statuses()).map(({ term }) => term));
}

/** Kills `victim`, if there is one, and runs `task` while a client publishes at `witness`. */
async function step(
  { cluster }: Stage,
  { witness, victim }: { readonly witness: ClusterNode; readonly victim?: ClusterNode },
  task: () => Promise<Outcome>,
): Promise<Omit<Step, "title">> {
  const isLeaderKilled = victim === (await cluster.leader());
  await longestTurnMsOf(cluster);
  let term = await termOf(cluster);
  const plan = {
    history: new History(),
    name: "witness",
    topics: ["witness"],
    perSecond: WITNESS_PER_SECOND,
  };
  const [outcome, { latencies, isConnected, unanswered }] = await publishDuring(
    witness.mqtt,
    plan,
    async () => {
      await victim?.kill();
      if (isLeaderKilled) term = await termOf(cluster);
      return task();
    },
  );
  const waits: Waits = {
    p50Ms: latencies.percentile(0.5),
    p99Ms: latencies.percentile(0.99),
    longestMs: latencies.longestMs,
    isWhole: isConnected && unanswered === 0,
  };
  const longestTurnMs = await longestTurnMsOf(cluster);
  return { ...outcome, waits, longestTurnMs, elections: (await termOf(cluster)) - term };
}

async function restart(cluster: Cluster, node: ClusterNode): Promise<void> {
  await node.start();
  await cluster.leader();
}

/** Connects the devices to a follower, and kills it. The devices move to the leader, which is then killed too. */
async function fleet(stage: Stage, perSecond: number): Promise<void> {
  const { cluster, devices, portOf, count, report } = stage;
  const entering = (toResume: number) => async (): Promise<Outcome> => {
    const { entered, lastInMs, resumed, served, broken } = await devices.ask<FleetReport>(
      "enter",
      {},
      STEP_MS_MAX,
    );
    const [all, back, heard] = [entered, resumed, served].map(formatNumber);
    const causes = Object.entries(broken).map(([cause, times]) => `, ${times} ${cause}`);
    return {
      text: `${all} in after ${formatNumber(lastInMs / 1_000)} s, ${back} resumed, ${heard} served${causes.join("")}`,
      isRight: entered === count && resumed === toResume && served === count && causes.length === 0,
    };
  };
  const isAlone = cluster.nodes.length === 1;
  const first = isAlone ? await cluster.leader() : await cluster.follower();
  const arrival = await step(stage, { witness: first }, async () => {
    await devices.ask("aim", portOf(first));
    await devices.ask("start", { count, perSecond });
    return entering(0)();
  });
  report({ ...arrival, title: `arrive at ${isAlone ? "a single node" : "a follower"}` });
  if (isAlone) return;
  const move = async (title: string, victim: ClusterNode, witness: ClusterNode): Promise<void> => {
    await devices.ask("aim", portOf(witness));
    report({ ...(await step(stage, { witness, victim }, entering(count))), title });
  };
  const leader = await cluster.leader();
  await move("their follower is killed", first, leader);
  await restart(cluster, first);
  await move("their leader is killed", leader, await cluster.follower());
}

/** Checks that the node closes connections that send nothing, both before and after the TLS handshake. */
async function silent(stage: Stage): Promise<void> {
  const { cluster, devices, portOf, count, report } = stage;
  const witness = await cluster.leader();
  const secure = portOf(witness);
  const places = { before: { ...secure, caFile: undefined }, after: secure };
  for (const [when, address] of Object.entries(places)) {
    const done = await step(stage, { witness }, async () => {
      const args = { ...address, count, waitMs: SILENT_MS };
      const { closed } = await devices.ask<SilentReport>("silent", args, STEP_MS_MAX);
      return {
        text: `${formatNumber(closed)} closed within ${SILENT_MS / 1_000} s`,
        isRight: closed === count,
      };
    });
    report({ ...done, title: `${when} the handshake` });
  }
}

/** All event streams of the leader end at once, as when a proxy in front of it dies. */
async function streams(stage: Stage): Promise<void> {
  const { cluster, devices, count, report } = stage;
  const witness = await cluster.leader();
  await devices.ask("streams", { ...witness.http, count }, STEP_MS_MAX);
  const before = await witness.metric(STREAMS);
  const done = await step(stage, { witness }, async () => {
    await devices.stop();
    await delay(AFTERMATH_MS);
    return NO_OUTCOME;
  });
  const after = await witness.metric(STREAMS);
  const text = `${formatNumber(before)} open, then ${after}`;
  report({ ...done, title: "end at once", text, isRight: before === count && after === 0 });
}

/** Kills the leader `count` times. Reports the round in which a follower's client waited longest. */
async function kills(stage: Stage): Promise<void> {
  const { cluster, count, report } = stage;
  const rounds: Omit<Step, "title">[] = [];
  const firstTerm = await termOf(cluster);
  while (rounds.length < count) {
    const [victim, witness] = [await cluster.leader(), await cluster.follower()];
    rounds.push(await step(stage, { witness, victim }, async () => NO_OUTCOME));
    await restart(cluster, victim);
  }
  const stallsMs = rounds.map(({ waits }) => waits.longestMs);
  const worstMs = Math.max(...stallsMs);
  const worst = rounds[stallsMs.indexOf(worstMs)];
  if (worst === undefined) throw new Error("no publish was acknowledged");
  const splitVotes = (await termOf(cluster)) - firstTerm - count;
  report({
    title: "of the leader",
    text: `writes resume after ${formatMs(median(stallsMs))} (median), ${formatMs(worstMs)} at worst, ${splitVotes} split votes`,
    isRight: worstMs < RESUME_MS_MAX && rounds.every(({ waits }) => waits.isWhole),
    waits: worst.waits,
    longestTurnMs: worst.longestTurnMs,
    elections: rounds.reduce((sum, { elections }) => sum + elections, 0),
  });
}

interface Scenario {
  readonly unit: string;
  readonly count: number;
  readonly hasTls: boolean;
  run(stage: Stage, perSecond: number): Promise<void>;
}

const SCENARIOS = {
  plain: { unit: "devices", count: 18_000, hasTls: false, run: fleet },
  tls: { unit: "TLS devices", count: 5_000, hasTls: true, run: fleet },
  silent: { unit: "silent sockets", count: 1_000, hasTls: true, run: silent },
  streams: { unit: "event streams", count: 15_000, hasTls: false, run: streams },
  kills: { unit: "kills", count: 12, hasTls: false, run: kills },
} satisfies Record<string, Scenario>;
const NAMES = Object.keys(SCENARIOS) as (keyof typeof SCENARIOS)[];
const SCENARIO_MS_MAX = 600_000;

const isPassed = ({ isRight, waits, elections }: Step): boolean =>
  isRight && waits.isWhole && elections === 0;

function rowOf(step: Step): string[] {
  const { title, text, elections, waits } = step;
  const times = [step.longestTurnMs, waits.p50Ms, waits.p99Ms, waits.longestMs].map(formatMs);
  return [title, text, String(elections), ...times, isPassed(step) ? "ok" : "FAILED"];
}

async function runScenario(scenario: Scenario, size: number, perSecond: number): Promise<Step[]> {
  const { unit, count, hasTls } = scenario;
  const directory = temporaryDirectory("crowd");
  const certificate = hasTls ? await makeCertificate() : null;
  const flags = certificate === null ? [] : tlsFlags(certificate);
  const cluster = await Cluster.start({ size, testbed: LoopbackTestbed.withSecret(directory), flags });
  const devices = await Loader.start("load/campaigns/crowd/devices.ts");
  const steps: Step[] = [];
  const stage: Stage = {
    cluster,
    devices,
    count,
    portOf: (node) => (certificate === null ? node.mqtt : trusting(node.mqtts, certificate)),
    report(step) {
      const title = `${formatNumber(count)} ${unit}: ${step.title}`;
      console.log(`  ${title}: ${step.text}`);
      steps.push({ ...step, title });
    },
  };
  try {
    await scenario.run(stage, perSecond);
    return steps;
  } finally {
    await Promise.all([devices.stop(), cluster.close()]);
  }
}

async function main(): Promise<number> {
  const given = new Options(["only", "nodes", "rate", ...NAMES]);
  const size = given.number("nodes", 3);
  const perSecond = given.number("rate", 2_000);
  const names = given.words("only", NAMES).filter((name) => name !== "kills" || size >= 3);
  setDeadline(NAMES.length * SCENARIO_MS_MAX, "the crowd campaign");
  const steps: Step[] = [];
  for (const name of names) {
    const count = given.number(name, SCENARIOS[name].count);
    steps.push(...(await runScenario({ ...SCENARIOS[name], count }, size, perSecond)));
  }
  const table = {
    title: `Crowds on ${size === 1 ? "one node" : `${size} nodes`}`,
    columns: ["", "outcome", "needless elections", "longest turn", "PUBACK p50", "p99", "longest", ""],
    rows: steps.map(rowOf),
    notes: [
      `PUBACK is the wait of a client that stays connected to the crowd's node. The devices publish ${formatNumber(perSecond)} messages a second in all; their time includes their own half of the work, on the same cores.`,
    ],
  };
  console.log(`\n${renderText(table)}`);
  return steps.length > 0 && steps.every(isPassed) ? 0 : 1;
}

runMain(main);
