/** Measures three nodes under realistic conditions, with network latency between them and with disks that take time to sync. */
import { percentile } from "../../lib/statistics.ts";
import { formatNumber } from "../../lib/table.ts";
import type { Contestant, Group } from "../contestants.ts";
import { Delayer, type Delays, type Probed } from "../deployed/delays.ts";
import type { Qos2Args, Qos2Report } from "../loaders/mqtt-qos2.ts";
import type { PublishArgs, PublishReport } from "../loaders/publish.ts";
import type { ScheduledArgs } from "../loaders/scheduled.ts";
import { CPU, LATENCY, OLD, OURS, type Sample } from "../report.ts";
import {
  type Contest,
  contest,
  type Measure,
  type Part,
  runLoader,
  type Settings,
  timing,
} from "../rounds.ts";
import { jangadaMembers } from "../stores/jangada.ts";
import { natsMembers } from "../stores/nats.ts";
import { at, judgeAnswers, type Members, NODES, type Site } from "../stores/store.ts";
import { judgeQos2 } from "./mqtt.ts";

interface Deployment extends Members {
  readonly delays: Delays;
  readonly pids: readonly number[];
  readonly probed: Probed;
}

const QOS_2 = "QoS 2";
/** The percentiles of a histogram are off by up to 2%. */
const PRECISION = 0.98;
let runs = 0;

/** Checks that the latency is at least a round trip plus a sync. A server that is faster must have skipped one of the two. */
export function judgeLatency(p50: number, { roundTripMs, syncMs }: Delays): string {
  return p50 < PRECISION * (roundTripMs + syncMs) ? "FASTER THAN THE DELAYS" : "ok";
}

/** Summarises the measured network or disk delay. The check fails only if it is too short, because load can make it longer. */
export function sampleOfDelay(probedMs: readonly number[], askedMs: number): Sample {
  const [p50, p99, p999] = [
    percentile(probedMs, 0.5),
    percentile(probedMs, 0.99),
    percentile(probedMs, 0.999),
  ];
  if (probedMs.length === 0) return { proof: "NOT MEASURED" };
  return { p50, p99, p999, proof: probedMs.every((ms) => ms >= askedMs) ? "ok" : "TOO SHORT" };
}

async function judge(ends: Deployment, name: string, count: number, report: PublishReport): Promise<Sample> {
  const answers = judgeAnswers(report);
  const stored = answers === "ok" ? await ends.prove(name, count, report.acknowledged) : answers;
  return {
    ...report.figures,
    proof: stored === "ok" ? judgeLatency(report.figures.p50, ends.delays) : stored,
  };
}

function timingOf(settings: Settings, { pids }: Deployment, group: Group): ReturnType<typeof timing> {
  return { ...timing(settings, group), pids };
}

function alone(settings: Settings): Measure<Deployment> {
  return async (ends, group) => {
    const name = `run-${runs++}`;
    const { channels, nodes } = await ends.route(name, 1);
    const load = { protocol: ends.protocol, channels, window: 1 };
    const args: PublishArgs = { ...at(nodes, 0), ...timingOf(settings, ends, group), ...load };
    return judge(ends, name, 1, await runLoader<PublishReport>("publish", args));
  };
}

const publishersOf = ({ given }: Settings): number => given.number("publishers", 1_000);
/** Returns the rates to measure. There are two by default, because latencies are comparable only at a rate that both servers sustain. */
const ratesOf = ({ given }: Settings): readonly number[] => given.numbers("rates", [300, 2_000]);

function scheduled(settings: Settings, rate: number, nodeCount: number): Measure<Deployment> {
  return async (ends, group) => {
    const name = `run-${runs++}`;
    const { channels, nodes } = await ends.route(name, publishersOf(settings));
    const load = {
      protocol: ends.protocol,
      channels,
      nodes: nodes.slice(0, nodeCount),
      rate,
    };
    // Each publisher's first message, which creates its topic, belongs to the warm-up.
    const warmUpMs = 1_000 * Math.max(1, channels.length / rate);
    const args: ScheduledArgs = { ...timingOf(settings, ends, group), warmUpMs, ...load };
    return judge(ends, name, channels.length, await runLoader<PublishReport>("scheduled", args));
  };
}

function exchanging(settings: Settings, window: number): Measure<Deployment> {
  return async (ends, group) => {
    if (ends.protocol !== "mqtt") return { proof: "not measured" };
    const { channels, nodes } = await ends.route(`run-${runs++}`, 1);
    const load = { publisher: at(nodes, 1), subscriber: at(nodes, 2), topic: at(channels, 0), window };
    const args: Qos2Args = { ...timingOf(settings, ends, group), ...load };
    const report = await runLoader<Qos2Report>("mqtt-qos2", args);
    return { ...report.figures, proof: judgeQos2(report) };
  };
}

function worksOf(settings: Settings, { roundTripMs, syncMs }: Delays): Contest<Deployment>["works"] {
  const many = (rate: number): string =>
    `${formatNumber(publishersOf(settings))} publishers, ${formatNumber(rate)}/s`;
  return [
    ["1 publisher, window 1", alone(settings)],
    ...ratesOf(settings).flatMap((rate) => [
      [`${many(rate)}, on all nodes`, scheduled(settings, rate, NODES)] as const,
      [`${many(rate)}, on the leader`, scheduled(settings, rate, 1)] as const,
    ]),
    ...settings.given
      .numbers("windows", [1, 100])
      .map((window) => [`${QOS_2}, window ${window}`, exchanging(settings, window)] as const),
    [
      `probe: round trip of ${roundTripMs} ms`,
      async ({ probed }) => sampleOfDelay(probed.roundTrips, roundTripMs),
    ],
    [`probe: synced write of ${syncMs} ms`, async ({ probed }) => sampleOfDelay(probed.syncs, syncMs)],
  ];
}

function contestantsOf(
  settings: Settings,
  delays: Delays,
  delayer: Delayer | Error,
): Contestant<Deployment>[] {
  const built = (): Delayer => {
    if (delayer instanceof Error) throw delayer;
    return delayer;
  };
  const siteOf = (group: Group): Site => built().site(group);
  return [...jangadaMembers(settings, siteOf), natsMembers(siteOf)].map((contestant) => ({
    ...contestant,
    ...(delayer instanceof Error ? { missing: delayer.message.replaceAll("\n", " ") } : {}),
    async start(group) {
      const members = await contestant.start(group);
      return { ...members, delays, pids: built().serversOf(group), probed: await built().probe(group) };
    },
  }));
}

export const deployed: Part = {
  title: "Three nodes with network and disk latency",
  columns: { ...LATENCY, rate: "messages/s", ...CPU },
  note: "Both servers have three replicas, sync before they acknowledge, and get the same delays from the same program. The probe rows show the actual delays, measured during the other runs. Clients have no delay, and use no client library. The single publisher is on the leader. With many publishers, each has its own connection and topic, and latency counts from the moment when a message was due; a server with fewer messages/s than the schedule has fallen behind, and its latency grows with the run. QoS 2 goes from one follower to a subscriber on the other, until its PUBREL. Server CPU is that of the three servers together. Proof: exactly the acknowledged publishes are stored, and p50 is no shorter than a round trip and a sync; at QoS 2 every message arrives once and in order.",
  async run(settings) {
    const { given } = settings;
    const delays = { roundTripMs: given.number("round-trip", 1, 0), syncMs: given.number("sync", 2, 0) };
    if (ratesOf(settings).includes(0)) throw new Error("--rates must be above 0");
    const delayer = await Delayer.build(delays).catch((error: Error) => error);
    const rows = await contest(settings, {
      contestants: contestantsOf(settings, delays, delayer),
      async warmUp(ends, group) {
        // Warm up for long enough, because V8 optimises the commit path only after thousands of commits.
        const seconds = Math.min(3 * settings.seconds, 15);
        await scheduled({ ...settings, seconds }, Math.max(...ratesOf(settings)), NODES)(ends, group);
        for (const list of Object.values(ends.probed)) list.length = 0;
      },
      works: worksOf(settings, delays),
    });
    if (delayer instanceof Delayer) delayer.close();
    return rows.filter(({ work, name }) => !work.startsWith(QOS_2) || name === OURS || name === OLD);
  },
};
