/** Measures many clients that each send little, in four workloads of several sizes, on one node and on three. */

import { peakResidentMib } from "../../lib/machine.ts";
import type { Address } from "../../lib/server.ts";
import { formatNumber } from "../../lib/table.ts";
import {
  type Broker,
  builds,
  type Contestant,
  centrifugo,
  fastify,
  floor,
  mochi,
  mosquitto,
} from "../contestants.ts";
import type { FleetArgs, FleetReport } from "../loaders/fleet/main.ts";
import type { Plan, Shape } from "../loaders/fleet/plan.ts";
import type { DialectName } from "../loaders/fleet/stream-clients.ts";
import { type Columns, LATENCY, type Row } from "../report.ts";
import {
  contest,
  type Measure,
  type Part,
  runLoader,
  type Section,
  type Settings,
  warmUpFor,
} from "../rounds.ts";
import { leaderOf, startThree } from "../stores/jangada.ts";

const WARM_UP_SECONDS = 10;
/** The minimum publishes per second of a warm-up. At a lower rate, V8 would take hours to optimise a server. */
const WARM_UP_RATE_MIN = 1_000;
const SECONDS = 10;
const MINUTE = 60;
/** The duration of a run. It is long enough for the large fleet to fill a segment file, whose compression affects the p99 latency. */
const FLEET_SECONDS = 70;
const SHARE_MEMBERS = 10;
const BROADCASTERS = 5;

interface Work {
  /** The number of clients. The option `--clients` selects sizes by this value. */
  readonly clients: number;
  /** The number of publishes per second. The option `--rates` selects sizes by this value. */
  readonly rate: number;
  /** The length of the measurement, unless `--duration` overrides it. */
  readonly seconds?: number;
  /** Whether the results page measures this size. */
  readonly isOnPage?: boolean;
}

interface Target {
  readonly nodes: readonly Address[];
  readonly dialect?: DialectName;
}

function planOf(shape: Shape, { clients, rate }: Work): Plan {
  const [publishers = 0, subscribers = 0] = {
    pairs: [clients / 2, clients / 2],
    share: [clients, SHARE_MEMBERS],
    broadcast: [BROADCASTERS, clients],
    streams: [clients, clients],
  }[shape];
  return { shape, publishers, subscribers, rate };
}

function nameOf({ shape, publishers, subscribers, rate }: Plan): string {
  const [from, to] = [publishers, subscribers].map(formatNumber);
  const who = {
    pairs: `${from} pairs`,
    share: `${from} into ${to}`,
    broadcast: `${from} to ${to}`,
    streams: `${to} streams`,
  };
  return `${who[shape]}, ${formatNumber(rate)} messages/s`;
}

function peersOf(shape: Shape): Contestant<Target>[] {
  if (shape === "streams") {
    const [peer, app] = [centrifugo(), fastify({ pinned: false })];
    return [
      { ...peer, start: async (group) => ({ nodes: [await peer.start(group)], dialect: "centrifugo" }) },
      { ...app, start: async (group) => ({ nodes: [(await app.start(group)).http] }) },
    ];
  }
  const brokers: Contestant<Broker>[] = [
    floor,
    mosquitto({ pinned: false, noDelay: true }),
    mochi({ pinned: false }),
  ];
  return brokers.map((peer) => ({
    ...peer,
    start: async (group) => ({ nodes: [(await peer.start(group)).mqtt] }),
  }));
}

function contestantsOf(settings: Settings, shape: Shape): Contestant<Target>[] {
  const port = shape === "streams" ? "http" : "mqtt";
  const one = builds<Target>(settings, "", async (group, build) => ({
    nodes: [(await group.serveAlone(settings, build))[port]],
  }));
  const three = builds<Target>(settings, ", three nodes", async (group, build) => {
    const servers = await startThree(group, build);
    await leaderOf(servers);
    return { nodes: servers.map((server) => server[port]) };
  }).map((contestant) => ({ ...contestant, key: "three" as const }));
  return [...one, ...peersOf(shape), ...three];
}

function running(plan: Plan, seconds: number): Measure<Target> {
  return async ({ nodes, dialect = "jangada" }, group) => {
    const { pids } = group;
    const args: FleetArgs = {
      plan,
      nodes,
      dialect,
      pids,
      warmUpMs: warmUpFor(group, Math.min(2 * seconds, WARM_UP_SECONDS) * 1000),
      // A broadcast warms up at its own rate, because each message causes thousands of deliveries.
      warmUpRate: plan.shape === "broadcast" ? plan.rate : Math.max(plan.rate, WARM_UP_RATE_MIN),
      measureMs: seconds * 1000,
    };
    const {
      cores: _cores,
      delivered: _delivered,
      ...report
    } = await runLoader<FleetReport>("fleet/main", args);
    return { ...report, memory: pids.reduce((sum, pid) => sum + peakResidentMib(pid), 0) };
  };
}

function fleetPart(title: string, shape: Shape, note: string, works: readonly Work[], page?: Section): Part {
  return {
    ...(page && { page }),
    title,
    note,
    columns: {
      ...LATENCY,
      worstP99: "worst p99",
      processor: "server CPU",
      memory: "memory",
      entry: "connect time",
      entryCpu: "connect CPU time",
      loadCpu: "load CPU",
    },
    async run(settings) {
      const { given, keys, isPage } = settings;
      const rates = given.numbers(
        "rates",
        works.map(({ rate }) => rate),
      );
      const sizes = given.numbers(
        "clients",
        works.map(({ clients }) => clients),
      );
      const rows: Row[] = [];
      for (const work of works.filter(
        ({ clients, rate }) => sizes.includes(clients) && rates.includes(rate),
      )) {
        if (isPage && !work.isOnPage && !given.has("clients")) continue;
        const plan = planOf(shape, work);
        const seconds = given.number("duration", work.seconds ?? SECONDS);
        const name = isPage ? nameOf(plan) : `${nameOf(plan)}, ${seconds} s`;
        const turns = { rounds: isPage ? settings.rounds : given.number("rounds", 1), keys };
        const contestants = contestantsOf(settings, shape);
        rows.push(
          ...(await contest(turns, {
            contestants,
            works: [[name, running(plan, seconds)]],
          })),
        );
      }
      return rows;
    },
  };
}

const PAGE_COLUMNS: Columns = {
  p50: "p50 latency",
  p99: "p99 latency",
  processor: "CPU",
  memory: "peak memory",
};

export const pairs = fleetPart(
  "Pairs",
  "pairs",
  "MQTT at QoS 1 with persistent sessions. Each publisher has its own topic and subscriber.",
  [
    { clients: 100, rate: 50, seconds: MINUTE },
    { clients: 2_000, rate: 1_000 },
    { clients: 18_000, rate: 5_000, seconds: FLEET_SECONDS, isOnPage: true },
    { clients: 18_000, rate: 9_000, seconds: MINUTE },
  ],
  {
    title: "A fleet of devices",
    text: `9,000 MQTT devices send 5,000 messages a second in total, each to its own subscriber, with QoS 1, 64 bytes and
persistent sessions. Latency runs from a message's scheduled time to its delivery, and includes up to 1 ms in the load
generator. A run lasts ${FLEET_SECONDS} s, so that Jangada also fills a message file and compresses it.`,
    columns: PAGE_COLUMNS,
    headlines: [{ figure: "p50" }, { figure: "p99" }],
    hasFullStore: true,
    keys: ["jangada", "mosquitto"],
  },
);

export const share = fleetPart(
  "Many into a share",
  "share",
  `MQTT at QoS 1. Each publisher has a topic of its own, and ${SHARE_MEMBERS} subscribers share all of them.`,
  [
    { clients: 100, rate: 100 },
    { clients: 2_000, rate: 2_000 },
    { clients: 10_000, rate: 10_000 },
    { clients: 18_000, rate: 9_000 },
  ],
);

export const broadcast = fleetPart(
  "Broadcast",
  "broadcast",
  "MQTT at QoS 1 on one topic. Every subscriber gets every message.",
  [
    { clients: 100, rate: 100 },
    { clients: 2_000, rate: 10 },
    { clients: 18_000, rate: 1 },
  ],
);

export const streams = fleetPart(
  "Event streams with a topic each",
  "streams",
  "Each message is an HTTP POST. Centrifugo keeps a history in memory and nothing on disk; it checks a token for each stream and a key for each POST, while Jangada runs without authentication. Fastify, with @fastify/sse, keeps nothing.",
  [
    { clients: 100, rate: 100 },
    { clients: 2_000, rate: 1_000 },
    { clients: 10_000, rate: 2_000, seconds: MINUTE, isOnPage: true },
    { clients: 18_000, rate: 2_000 },
  ],
  {
    title: "Server-sent events",
    text: `10,000 event streams each follow their own topic, while a back end posts 2,000 messages a second over HTTP.
Centrifugo keeps its history in memory. It checks an API key for each message, while Jangada runs without
authentication. A run lasts ${MINUTE} s.`,
    columns: PAGE_COLUMNS,
    headlines: [{ figure: "p50" }, { figure: "p99" }],
    hasFullStore: true,
    keys: ["jangada", "centrifugo"],
  },
);
