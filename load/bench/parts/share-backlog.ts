/** Measures how fast the workers of a shared subscription drain a backlog, compared with a NATS JetStream consumer. */
import { formatNumber } from "../../lib/table.ts";
import type { DrainArgs, FillArgs } from "../loaders/backlog.ts";
import { CPU, type Row, type Sample } from "../report.ts";
import { contest, type Measure, PAYLOAD_BYTES, type Part, type Settings, withLoader } from "../rounds.ts";
import { jangadaBacklogs } from "../stores/jangada.ts";
import { natsBacklogs } from "../stores/nats.ts";
import type { Backlog, Backlogs, Crew } from "../stores/store.ts";

const TIMEOUT_MS = 900_000;
const LARGE_BYTES = 100_000;
/** The backlog of large messages has this many times fewer messages. */
const LARGE_FEWER = 100;

const PLAIN: Omit<Crew, "group"> = { workers: 3, isOrdered: false, isDenied: false, hasStalled: false };
const WARM_UP: Crew = { ...PLAIN, group: "warm-up", isOrdered: true };
const CREWS: readonly (readonly [string, Crew])[] = [
  ["1 worker", { ...PLAIN, group: "one", workers: 1 }],
  ["3 workers", { ...PLAIN, group: "three" }],
  ["3 workers, ordered", { ...PLAIN, group: "ordered", isOrdered: true }],
];
const HINDERED_CREWS: typeof CREWS = [
  ["3 workers, ordered, a topic denied", { ...PLAIN, group: "denied", isOrdered: true, isDenied: true }],
  ["3 workers, ordered, one stalled", { ...PLAIN, group: "stalled", isOrdered: true, hasStalled: true }],
];

function draining(backlog: Backlog, crew: Crew): Measure<Backlogs> {
  return async (servers, { pids }) => {
    const { protocol } = servers;
    // JetStream has no order by key across workers, and no permissions within a consumer.
    const played =
      protocol === "nats" ? { ...crew, isOrdered: false, isDenied: false, hasStalled: false } : crew;
    const args: DrainArgs = {
      protocol,
      pids,
      ...backlog,
      ...played,
      ...(await servers.route(backlog, crew)),
    };
    return withLoader("backlog", undefined, (loader) => loader.ask<Sample>("drain", args, TIMEOUT_MS));
  };
}

/** Publishes the backlog once for each server, and lets each crew drain it in turn. */
function measure(settings: Settings, backlog: Backlog, crews: typeof CREWS): Promise<Row[]> {
  const size = `${formatNumber(backlog.messages)} x ${formatNumber(backlog.payloadBytes)} B`;
  return contest<Backlogs>(settings, {
    contestants: [...jangadaBacklogs(settings), natsBacklogs()],
    async warmUp(servers, group) {
      const node = await servers.prepare(backlog, [WARM_UP, ...crews.map(([, crew]) => crew)]);
      const args: FillArgs = { protocol: servers.protocol, ...backlog, ...node };
      await withLoader("backlog", undefined, (loader) => loader.ask("fill", args, TIMEOUT_MS));
      await draining(backlog, WARM_UP)(servers, group);
    },
    works: crews.map(([name, crew]) => [`${size}, ${name}`, draining(backlog, crew)]),
  });
}

export const shareBacklog: Part = {
  title: "A share's backlog on three nodes",
  columns: { rate: "messages/s", cpuEach: "CPU time each", ...CPU },
  note: [
    "Workers connected to the leader drain a backlog, on all cores. Each has up to 256 messages in flight, and acknowledges each one.",
    "NATS has a stream and a durable pull consumer of three replicas in files, and syncs every write. It has no order, deny rule or stalled worker in any row.",
    "With a stalled worker, the rate is that of the topics that do not wait for it.",
    "Proof: every permitted message arrives once, and in an ordered share after the previous one of its topic.",
  ].join(" "),
  async run(settings) {
    const thousands = Math.ceil(settings.given.number("messages", 500_000, 10_000) / 1_000);
    const small = {
      stream: "small",
      messages: 1_000 * thousands,
      topics: 1_000,
      payloadBytes: PAYLOAD_BYTES,
    };
    const large = {
      stream: "large",
      messages: small.messages / LARGE_FEWER,
      topics: 10,
      payloadBytes: LARGE_BYTES,
    };
    const sizes = settings.given.numbers("bytes", [PAYLOAD_BYTES, LARGE_BYTES]);
    return [
      ...(sizes.includes(PAYLOAD_BYTES) ? await measure(settings, small, [...CREWS, ...HINDERED_CREWS]) : []),
      ...(sizes.includes(LARGE_BYTES) ? await measure(settings, large, CREWS) : []),
    ];
  },
};
