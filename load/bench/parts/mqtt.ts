/** Compares MQTT brokers: fan-out at QoS 0, many publishers at QoS 1, QoS 2 from end to end. */
import type { Address } from "../../lib/server.ts";
import { formatNumber } from "../../lib/table.ts";
import { MEASURED_BASE, ordersDiffer } from "../clients/sequence.ts";
import {
  aedes,
  type Broker,
  builds,
  type Contestant,
  jangada,
  LOAD_CPU,
  mochi,
  mosquitto,
} from "../contestants.ts";
import type { FanoutArgs, FanoutReport } from "../loaders/mqtt-fanout.ts";
import type { Qos2Args, Qos2Report } from "../loaders/mqtt-qos2.ts";
import type { PublishArgs, PublishReport } from "../loaders/publish.ts";
import { CPU, LATENCY, overloaded, type Row } from "../report.ts";
import {
  contest,
  type Measure,
  type Part,
  runLoader,
  type Settings,
  timing,
  warmUpFor,
  warmUpMsOf,
} from "../rounds.ts";
import { leaderOf, startThree } from "../stores/jangada.ts";
import { natsMqtt } from "../stores/nats.ts";
import { at, judgeAnswers, NODES } from "../stores/store.ts";

const SAMPLES = 3;
/** The most deliveries in flight at QoS 0. */
const OUTSTANDING = 500_000;
/** The most messages in flight at QoS 0. mochi drops messages once 8,192 wait for a subscriber. */
const WINDOW_MAX = 8_000;

/** Checks a fan-out. MQTT allows a broker to drop QoS 0 messages, but its rate is then not comparable. */
export function judgeFanout(report: Omit<FanoutReport, "figures">, subscribers: number): string {
  const { samples, closed } = report;
  const faults: string[] = [];
  const undelivered = report.published * subscribers - report.delivered;
  if (samples.some(({ largest, received }) => largest - MEASURED_BASE + 1 > received))
    faults.push(`${formatNumber(undelivered)} dropped`);
  if (undelivered < 0 || samples.some(({ doubled }) => doubled > 0)) faults.push("DOUBLED");
  if (ordersDiffer(samples)) faults.push("ORDER DIFFERS");
  return faults.join(", ") || overloaded({ undelivered, disconnected: closed });
}

export function judgeQos2({
  published,
  delivered,
  doubled,
  gaps,
  inOrder,
  failure,
}: Omit<Qos2Report, "figures">): string {
  if (failure !== null) return `FAILED: ${failure}`;
  if (gaps > 0) return `LOST ${formatNumber(gaps)}`;
  if (doubled > 0) return `DOUBLED ${formatNumber(doubled)}`;
  return inOrder ? overloaded({ undelivered: published - delivered }) : "OUT OF ORDER";
}

function fanningOut(settings: Settings, subscribers: number): Measure<Broker> {
  return async ({ mqtt }, group) => {
    const load = {
      topic: "bench/fanout",
      subscribers,
      samples: SAMPLES,
      window: Math.min(WINDOW_MAX, OUTSTANDING / subscribers),
    };
    const args: FanoutArgs = {
      ...mqtt,
      ...timing(settings, group, warmUpFor(group, warmUpMsOf(settings.seconds))),
      ...load,
    };
    const report = await runLoader<FanoutReport>("mqtt-fanout", args, LOAD_CPU);
    return { ...report.figures, proof: judgeFanout(report, subscribers) };
  };
}

function manyPublishers(settings: Settings): Measure<Broker> {
  return async ({ mqtt }, group) => {
    const load = {
      channels: Array.from({ length: 50 }, (_, index) => `bench/qos1/${index}`),
      window: 20,
    };
    const args: PublishArgs = {
      ...mqtt,
      ...timing(settings, group, warmUpMsOf(settings.seconds)),
      ...load,
      protocol: "mqtt",
    };
    const report = await runLoader<PublishReport>("publish", args, LOAD_CPU);
    return { ...report.figures, proof: judgeAnswers(report) };
  };
}

function besideBrokers(
  settings: Settings,
  work: string,
  measure: Measure<Broker>,
  more: readonly Contestant<Broker>[] = [],
): Promise<Row[]> {
  const contestants = [...jangada(settings), ...more, mosquitto(), mochi(), aedes];
  return contest(settings, { contestants, works: [[work, measure]] });
}

export const fanout: Part = {
  title: "MQTT fan-out",
  columns: { rate: "deliveries/s", ...CPU },
  note: `One publisher at QoS 0, with at most ${formatNumber(OUTSTANDING)} deliveries in flight. Proof: the subscribers get every byte, and ${SAMPLES} parsed ones get every message once and in the same order.`,
  page: {
    title: "MQTT fan-out",
    text: `One publisher sends 100-byte messages at QoS 0 to 500 subscribers, as fast as they arrive. The server has one core
and the load generator another. At most 1,000 messages are in flight, which can limit a server before its core is busy.
This load rewards sending many messages in one write. Only Jangada stores QoS 0 messages.`,
    columns: { rate: "deliveries/s", serverCpu: "CPU", loadCpu: "load generator CPU" },
    headlines: [{ figure: "rate" }],
    hasFullStore: true,
    keys: ["jangada", "nats", "mosquitto"],
  },
  run(settings) {
    // NATS does not store QoS 0 messages, whatever its sync setting.
    const nats = { ...natsMqtt(), name: "NATS", syncs: false };
    return besideBrokers(settings, "500 subscribers", fanningOut(settings, 500), [nats]);
  },
};

export const qos1: Part = {
  title: "MQTT at QoS 1",
  columns: { rate: "publishes/s", ...LATENCY, ...CPU },
  note: "Each publisher has its own topic, and there are no subscribers. Proof: every publish is acknowledged.",
  run: (settings) => besideBrokers(settings, "50 publishers, window 20", manyPublishers(settings)),
};

type Pair = Broker & { readonly subscriber?: Address };
let exchanges = 0;

function exchanging(settings: Settings, window: number): Measure<Pair> {
  return async ({ mqtt: publisher, subscriber = publisher }, group) => {
    const topic = `qos2-${exchanges++}`;
    const args: Qos2Args = { ...timing(settings, group), publisher, subscriber, topic, window };
    const report = await runLoader<Qos2Report>("mqtt-qos2", args);
    return { ...report.figures, proof: judgeQos2(report) };
  };
}

export const qos2: Part = {
  title: "MQTT at QoS 2",
  columns: { rate: "deliveries/s", ...LATENCY },
  note: "Messages go from a publisher on one follower to a subscriber on the other. mosquitto is a single server. Both use all cores. Latency is from PUBLISH to the subscriber's PUBREL. Proof: every message arrives once and in order.",
  run(settings) {
    const ours = builds<Pair>(settings, ", three nodes", async (group, build) => {
      const servers = await startThree(group, build);
      const leader = await leaderOf(servers);
      const follower = (step: number): Address => at(servers, (leader + step) % NODES).mqtt;
      return { mqtt: follower(1), subscriber: follower(2) };
    });
    return contest<Pair>(settings, {
      contestants: [...ours, mosquitto({ pinned: false })],
      warmUp: exchanging({ ...settings, seconds: warmUpMsOf(settings.seconds) / 1000 }, 100),
      works: settings.given
        .numbers("windows", [100])
        .map((window) => [`persistent sessions, window ${window}`, exchanging(settings, window)]),
    });
  },
};
