/** Many clients that each send little: four shapes at three sizes, on one node and on three. */

import { peakResidentMib } from "../../lib/machine.js";
import type { Address } from "../../lib/server.js";
import { formatNumber } from "../../lib/table.js";
import { type Broker, builds, type Contestant, centrifugo, floor, mochi, mosquitto } from "../contestants.js";
import type { FleetArgs, FleetReport } from "../loaders/fleet/main.js";
import type { Plan, Shape } from "../loaders/fleet/plan.js";
import type { DialectName } from "../loaders/fleet/stream-clients.js";
import { LATENCY, type Row } from "../report.js";
import { contest, type Measure, type Part, runLoader, type Settings } from "../rounds.js";
import { leaderOf, startThree } from "../stores/jangada.js";

const WARM_UP_MS = 2_000;
const DURATION_SECONDS = 3;
const SHARE_MEMBERS = 10;
const BROADCASTERS = 5;

interface Work {
  /** The number that `--clients` selects it by. */
  readonly clients: number;
  /** Publishes a second. */
  readonly rate: number;
  /** A load beside the three usual ones: only one node and the first peer run it. */
  readonly isExtra?: true;
  /** The old build is measured too, where `--old` names one. */
  readonly hasOld?: true;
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
  return `${who[shape]}, ${formatNumber(rate)}/s`;
}

function peersOf(shape: Shape): Contestant<Target>[] {
  if (shape === "streams") {
    const peer = centrifugo();
    return [
      { ...peer, start: async (group) => ({ nodes: [await peer.start(group)], dialect: "centrifugo" }) },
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

function contestantsOf(settings: Settings, shape: Shape, work: Work): Contestant<Target>[] {
  const port = shape === "streams" ? "http" : "mqtt";
  const one = builds<Target>(settings, "", async (group, build) => ({
    nodes: [(await group.serve(build))[port]],
  }));
  const three = builds<Target>(settings, ", three nodes", async (group, build) => {
    const servers = await startThree(group, build);
    await leaderOf(servers);
    return { nodes: servers.map((server) => server[port]) };
  }).map((contestant) => ({ ...contestant, key: "three" as const }));
  const peers = peersOf(shape);
  return work.isExtra ? [...one, ...peers.slice(0, 1)] : [...one, ...peers, ...three];
}

function running(plan: Plan, warmUpMs: number, measureMs: number): Measure<Target> {
  return async ({ nodes, dialect = "jangada" }, { pids }) => {
    const args: FleetArgs = {
      plan,
      nodes,
      dialect,
      pids,
      warmUpMs,
      measureMs,
    };
    const {
      cores: _cores,
      delivered: _delivered,
      ...report
    } = await runLoader<FleetReport>("fleet/main", args);
    return { ...report, memory: pids.reduce((sum, pid) => sum + peakResidentMib(pid), 0) };
  };
}

function fleetPart(title: string, shape: Shape, note: string, works: readonly Work[]): Part {
  return {
    title,
    note,
    columns: {
      ...LATENCY,
      processor: "processor",
      memory: "memory",
      entry: "time to get in",
      entryCpu: "processor for that",
      loadCpu: "load CPU",
    },
    hasAllRatios: true,
    duration: DURATION_SECONDS,
    async run(settings) {
      const { given, keys, isPage } = settings;
      const sizes = given.numbers(
        "clients",
        works.map(({ clients }) => clients),
      );
      const rows: Row[] = [];
      for (const work of works.filter(({ clients }) => sizes.includes(clients))) {
        const plan = planOf(shape, work);
        const old = isPage && !work.hasOld ? undefined : settings.old;
        const contestants = contestantsOf({ ...settings, old }, shape, work);
        const stretch = shape === "pairs" || work.isExtra ? 2 : 1;
        const measure = running(
          plan,
          stretch * WARM_UP_MS,
          stretch * given.number("duration", DURATION_SECONDS) * 1000,
        );
        rows.push(...(await contest({ rounds: 1, keys }, { contestants, works: [[nameOf(plan), measure]] })));
      }
      return rows;
    },
  };
}

/** For the results page, above the four tables. */
export const FLEET_METHOD = `The first four tables have many clients that each send little. Each row is one run on all cores, measured after ${WARM_UP_MS / 1000} s
of load; pairs and the rows with 10,000 clients take twice as long for both.

- The clients connect 400 at a time while another publishes. The time to get in ends when all are connected and subscribed.
  The load connects no faster than the floor accepts, so the column beside it has the server's own processor time.
- They then send 64 bytes at the given rate, all together, on a schedule that does not wait for answers. Latency runs from the
  moment at which a message is due to its arrival, and includes up to 1 ms of the load's timer. Memory is the peak.
- In brackets is Jangada's figure divided by that one: above 1, Jangada needs more.
- Three nodes share the machine's cores and disk, and their figures are sums. The clients are spread over them.
- The floor is the least that a broker in Node can do with a synced write: it has no sessions, no history and no checks.
- Proof: every publish is acknowledged and reaches exactly the subscribers that it is meant for, once; no connection is closed.`;

export const pairs = fleetPart(
  "Pairs",
  "pairs",
  "MQTT at QoS 1 with kept sessions. Each publisher has a topic and a subscriber of its own, on another node where there are three.",
  [
    { clients: 100, rate: 50, hasOld: true },
    { clients: 2_000, rate: 1_000 },
    { clients: 18_000, rate: 5_000, isExtra: true },
    { clients: 18_000, rate: 9_000 },
  ],
);

export const share = fleetPart(
  "Many into a share",
  "share",
  `MQTT at QoS 1. Each publisher has a topic of its own, and ${SHARE_MEMBERS} subscribers share all of them.`,
  [
    { clients: 100, rate: 100 },
    { clients: 2_000, rate: 2_000 },
    { clients: 10_000, rate: 10_000, isExtra: true },
    { clients: 18_000, rate: 9_000 },
  ],
);

export const broadcast = fleetPart(
  "Few to many",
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
  "Each message is an HTTP POST. Centrifugo keeps a history in memory and nothing on disk; it checks a token for each stream and a key for each POST, while Jangada is open.",
  [
    { clients: 100, rate: 100 },
    { clients: 2_000, rate: 1_000 },
    { clients: 10_000, rate: 2_000, isExtra: true },
    { clients: 18_000, rate: 2_000 },
  ],
);
