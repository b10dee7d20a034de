/** Measures one publisher on a cluster of three nodes that sync each message before they acknowledge it. */
import { delay } from "../../lib/support.ts";
import type { PublishArgs, PublishReport } from "../loaders/publish.ts";
import { type Columns, CPU, LATENCY } from "../report.ts";
import {
  contest,
  type Measure,
  PAYLOAD_BYTES,
  type Part,
  runLoader,
  type Settings,
  timing,
  warmUpFor,
  warmUpMsOf,
} from "../rounds.ts";
import { jangadaStore } from "../stores/jangada.ts";
import { nats } from "../stores/nats.ts";
import { judgeAnswers, type Store } from "../stores/store.ts";

const COLUMNS: Columns = { rate: "publishes/s", ...LATENCY, cpuEach: "CPU time each", ...CPU };
/** A pause after each run, during which the servers finish writing and compacting. */
export const SETTLE_MS = 300;
let runs = 0;

const workOf = (bytes: number, window: number): string => `${bytes} B, window ${window}`;

export function publishing(settings: Settings, payloadBytes: number, window: number): Measure<Store> {
  return async ({ protocol, route, prove }, group) => {
    const channel = `run-${runs++}`;
    const load = { protocol, channels: [channel], payloadBytes, window };
    const args: PublishArgs = { ...(await route(channel)), ...timing(settings, group), ...load };
    const report = await runLoader<PublishReport>("publish", args);
    const answers = judgeAnswers(report);
    const proof = answers === "ok" ? await prove(channel, report.acknowledged) : answers;
    await delay(SETTLE_MS);
    return { ...report.figures, proof };
  };
}

/** Warms a cluster up, mostly with one message in flight. That makes many small commits, and V8 needs thousands to optimise their code. */
export const warmingUp =
  (settings: Settings): Measure<Store> =>
  async (store, group) => {
    await publishing({ ...settings, seconds: 0.5 }, PAYLOAD_BYTES, 1000)(store, group);
    // Subtract a second, because `publishing` adds its own second of warm-up.
    const seconds = warmUpFor(group, warmUpMsOf(settings.seconds)) / 1000 - 1;
    return publishing({ ...settings, seconds }, PAYLOAD_BYTES, 1)(store, group);
  };

export const cluster: Part = {
  title: "One publisher on three nodes",
  columns: COLUMNS,
  note: "The publisher connects to the leader, and the servers use all cores. NATS has a JetStream stream of three replicas and, like Jangada, syncs before it acknowledges. Both publishers copy a prepared frame, and use no client library. CPU time is the total of the three servers. Proof: every acknowledged publish is counted on each node; for NATS in the stream with both replicas current.",
  page: {
    title: "Replicated publish",
    text: `One client publishes to the leader of three nodes, with no subscribers. The window is the number of messages that
await their acknowledgement. NATS JetStream also keeps three replicas, and is set to sync every write, which is not its
default. The nodes share one disk, and have no network delay.`,
    columns: { rate: "publishes/s", p99: "p99 latency", serverCpu: "CPU of all nodes" },
    headlines: [{ figure: "rate", work: workOf(PAYLOAD_BYTES, 1) }, { figure: "rate" }],
  },
  run(settings) {
    const { given } = settings;
    const sizes = given.numbers("bytes", [PAYLOAD_BYTES]);
    return contest(settings, {
      contestants: [...jangadaStore(settings), nats()],
      warmUp: warmingUp(settings),
      works: given
        .numbers("windows", [1, 1000])
        .flatMap((window) =>
          sizes.map((bytes) => [workOf(bytes, window), publishing(settings, bytes, window)] as const),
        ),
    });
  },
};
