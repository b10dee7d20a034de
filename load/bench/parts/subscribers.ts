/** Measures a server's CPU usage, memory and network traffic over time, while more and more mosquitto_sub processes subscribe. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { missingPrograms, runCommand } from "../../lib/commands.ts";
import { Loader } from "../../lib/loader.ts";
import { median, sum } from "../../lib/statistics.ts";
import { delay, groupBy } from "../../lib/support.ts";
import { formatNumber } from "../../lib/table.ts";
import type { Curve, Panel } from "../chart.ts";
import { coreMeter } from "../clients/meter.ts";
import { type Broker, builds, type Contestant, type Group, mosquitto } from "../contestants.ts";
import type { PublishArgs, SubscribeArgs } from "../loaders/mosquitto-subs.ts";
import { type Columns, OURS, type Row } from "../report.ts";
import { contest, MARGIN_MS, type Measure, PAYLOAD_BYTES, type Part, type Settings } from "../rounds.ts";
import { RESERVE_BYTES } from "./resources.ts";

const COUNTS = [0, 100, 1_000];
/** The measured time for each number of subscribers, and the wait after a server's start. */
const SECONDS = 20;
const WARM_UP_SECONDS = 3;
/** The number of messages per second. */
const RATE = 5;

type Resource = "core" | "memory" | "network";
type Usage = Record<Resource | "second", number>;

interface LoadedBroker extends Broker {
  readonly loader: Loader;
}

/** Adds up the TCP payload bytes in both directions, from the output of `ss --info`. */
function transferredBytes(sockets: string): number {
  return sum(Array.from(sockets.matchAll(/\bbytes_(?:sent|received):(\d+)/g), ([, bytes]) => Number(bytes)));
}

/** Samples a server once a second. It reads the kernel's counters, so it does not wake an idle server. */
async function watch({ mqtt }: Broker, group: Group, seconds: number): Promise<Usage[]> {
  const readBytes = (): Promise<number> =>
    runCommand("ss", "-tinH", "state", "established", `sport = :${mqtt.port}`).then(transferredBytes);
  const startMs = performance.now();
  const core = coreMeter(group.pids);
  const timeline: Usage[] = [];
  let before = await readBytes();
  for (let second = 1; second <= seconds; second++) {
    await delay(Math.max(0, startMs + 1000 * second - performance.now()));
    const usage = { second, core: core(), memory: group.memory };
    const bytes = await readBytes();
    timeline.push({ ...usage, network: (bytes - before) / 1024 });
    before = bytes;
  }
  return timeline;
}

/** Measures a server with `count` subscribers. Without subscribers there is no publisher either. */
function measureWith(count: number, seconds: number): Measure<LoadedBroker> {
  const joining: Promise<unknown>[] = [];
  return async (broker, group) => {
    const { loader, mqtt } = broker;
    const publishFor = async (duration: number): Promise<string> => {
      const args: PublishArgs = { rate: RATE, seconds: duration, payloadBytes: PAYLOAD_BYTES };
      return count === 0 ? "ok" : loader.ask("publish", args, 1000 * duration + MARGIN_MS);
    };
    if (count > 0) {
      const joined = loader.ask("subscribe", { ...mqtt, count } satisfies SubscribeArgs, MARGIN_MS);
      joining.push(joined);
      await joined;
      // Wait for the other servers' subscribers too, because starting processes takes much CPU.
      await Promise.allSettled(joining);
    }
    const warmUp = await publishFor(Math.min(seconds, WARM_UP_SECONDS));
    const [timeline, proof] = await Promise.all([watch(broker, group, seconds), publishFor(seconds)]);
    const mean = (resource: Resource): number => sum(timeline.map((usage) => usage[resource])) / seconds;
    return {
      core: mean("core"),
      memory: mean("memory"),
      network: mean("network"),
      timeline,
      proof: warmUp === "ok" ? proof : warmUp,
    };
  };
}

/** Returns the servers, each with a load generator that keeps its subscribers until the run ends. */
function contestantsOf(settings: Settings): Contestant<LoadedBroker>[] {
  const lacking = missingPrograms("mosquitto_sub", "setpriv", "ss");
  const nodes = builds<Broker>(settings, "", (group, build) => {
    // A new node sets disk space aside in this file during its second minute. Write the file now, so that this is not measured.
    writeFileSync(join(group.directory(0), "reserve"), Buffer.alloc(RESERVE_BYTES), { flush: true });
    return group.serve(build);
  });
  return [...nodes, mosquitto({ pinned: false })].map((contestant) => ({
    ...contestant,
    ...(lacking.length > 0 ? { missing: `not installed: ${lacking.join(", ")}` } : {}),
    async start(group) {
      const { mqtt } = await contestant.start(group);
      const loader = await Loader.start("load/bench/loaders/mosquitto-subs.ts");
      group.clients.push(loader.child);
      return { mqtt, loader };
    },
  }));
}

/** Returns a curve for each server: its workloads in sequence, with the median of the runs at each second. */
function curvesOf(rows: readonly Row[], resource: Resource, scale = 1): Curve[] {
  const mediansOf = ({ samples }: Row): number[] => {
    const bySecond = groupBy(
      samples.flatMap(({ timeline = [] }) => timeline),
      ({ second }) => second,
    );
    return Array.from(bySecond.values(), (runs) => median(runs.flatMap((usage) => usage[resource] ?? [])));
  };
  return Array.from(
    groupBy(rows, ({ name }) => name),
    ([name, own]) => ({
      name,
      pen: name.startsWith(OURS) ? "ours" : "peer",
      points: own.flatMap(mediansOf).map((value, index) => [index + 1, scale * value] as const),
    }),
  );
}

function panels(rows: readonly Row[]): Panel[] {
  return [
    { title: "CPU, % of one core", xUnit: "s", curves: curvesOf(rows, "core", 100) },
    { title: "Memory, MiB", xUnit: "s", curves: curvesOf(rows, "memory") },
    { title: "Network, KiB/s", xUnit: "s", curves: curvesOf(rows, "network") },
  ];
}

const workOf = (count: number): string => (count === 0 ? "idle" : `${formatNumber(count)} subscribers`);

const TITLE = "From idle to 1,000 subscribers";
const COLUMNS: Columns = { core: "CPU", memory: "memory", network: "network traffic" };
const TEXT = `Each subscriber is a \`mosquitto_sub\` process, and receives ${RATE} messages of ${PAYLOAD_BYTES} bytes a second from one publisher at QoS 0. An idle server has no clients. Both servers run at the same time, start empty, and settle for ${SECONDS} s first. Network traffic is the TCP payload in both directions.`;

export const subscribers: Part = {
  title: TITLE,
  columns: COLUMNS,
  note: `${TEXT} Check: every subscriber receives each message once.`,
  page: {
    title: TITLE,
    text: TEXT,
    columns: COLUMNS,
    headlines: [{ figure: "core", work: workOf(0) }, { figure: "core" }],
    chart: {
      caption: `0, 100 and 1,000 subscribers for ${SECONDS} s each, without the time to connect them. Median of the runs.`,
      panels,
    },
  },
  run(settings) {
    const seconds = Math.ceil(settings.given.number("duration", SECONDS));
    const counts = [...settings.given.numbers("subs", COUNTS)].sort((a, b) => a - b);
    return contest(settings, {
      contestants: contestantsOf(settings),
      warmUp: () => delay(1000 * seconds),
      works: counts.map((count) => [workOf(count), measureWith(count, seconds)] as const),
      together: true,
    });
  },
};
