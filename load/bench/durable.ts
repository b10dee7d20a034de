/** One publisher whose publishes are on disk before they are answered: on one node, and on three. */
import { closeSync, constants, fsyncSync, openSync, readFileSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { cpuMeter } from "../lib/meter.js";
import { LatencyHistogram } from "../lib/statistics.js";
import { delay } from "../lib/support.js";
import type { PublishArgs, PublishReport } from "../loaders/publish.js";
import type { Group } from "./contestants.js";
import { type Columns, CPU, LATENCY, type Sample } from "./report.js";
import {
  contest,
  type Measure,
  PAYLOAD_BYTES,
  type Part,
  runLoader,
  type Settings,
  timing,
} from "./rounds.js";
import { etcd } from "./stores/etcd.js";
import { floorStore } from "./stores/floor.js";
import { jangadaStore } from "./stores/jangada.js";
import { nats } from "./stores/nats.js";
import { rabbitmq } from "./stores/rabbitmq.js";
import { redis } from "./stores/redis.js";
import { judgeAnswers, type Store } from "./stores/store.js";

const COLUMNS: Columns = { rate: "publishes/s", ...LATENCY, cpuEach: "processor each", ...CPU };
/** Servers still write and compact after a run. */
const SETTLE_MS = 300;
const BARE_FILE_BYTES = 40_000 * PAYLOAD_BYTES;
let runs = 0;

function publishing(settings: Settings, payloadBytes: number, window: number): Measure<Store> {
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

/** Large windows make few commits, and V8 compiles a commit's code only after some thousands. */
const warmingUp =
  (settings: Settings): Measure<Store> =>
  async (store, group) => {
    await publishing({ ...settings, seconds: 0.5 }, PAYLOAD_BYTES, 1000)(store, group);
    return publishing({ ...settings, seconds: 2.5 * settings.seconds }, PAYLOAD_BYTES, 1)(store, group);
  };

/** The file is written beforehand, so that a write changes no metadata. */
function writeBare(group: Group, seconds: number): Sample {
  const file = join(group.directory(0), "log");
  const descriptor = openSync(file, constants.O_CREAT | constants.O_WRONLY | constants.O_DSYNC);
  writeFileSync(descriptor, Buffer.alloc(BARE_FILE_BYTES));
  fsyncSync(descriptor);
  const [payload, latencies, used] = [
    Buffer.alloc(PAYLOAD_BYTES, 1),
    new LatencyHistogram(),
    cpuMeter([process.pid]),
  ];
  for (let now = performance.now(), end = now + seconds * 1000; now < end; now = performance.now()) {
    writeSync(descriptor, payload, 0, PAYLOAD_BYTES, (latencies.count * PAYLOAD_BYTES) % BARE_FILE_BYTES);
    latencies.add(performance.now() - now);
  }
  closeSync(descriptor);
  const { count } = latencies;
  const [p50, p99, cpuEach] = [latencies.percentile(0.5), latencies.percentile(0.99), (used() / count) * 1e6];
  const written = readFileSync(file).subarray(0, count * PAYLOAD_BYTES);
  return { rate: count / seconds, p50, p99, cpuEach, proof: written.includes(0) ? "LOST" : "ok" };
}

export const single: Part = {
  title: "One node, one publish at a time",
  columns: COLUMNS,
  note: "MQTT at QoS 1, on all cores. The bare write is a loop in Node that writes to a preallocated file with O_DSYNC; it has no network and no client. Node's floor adds both, and nothing else. Proof: every acknowledged publish is stored.",
  run: (settings) =>
    contest<Store | null>(settings, {
      contestants: [
        ...jangadaStore(settings, "alone"),
        floorStore,
        { key: "bare", name: "bare durable write", start: async () => null },
      ],
      warmUp: async (store, group) => store && warmingUp(settings)(store, group),
      works: [
        [
          "100 B, window 1",
          async (store, group) =>
            store ? publishing(settings, PAYLOAD_BYTES, 1)(store, group) : writeBare(group, settings.seconds),
        ],
      ],
    }),
};

export const cluster: Part = {
  title: "Three nodes",
  columns: COLUMNS,
  note: "One publisher, on the leader unless the row says otherwise, on all cores. Processor time is that of the three servers together. All but the default of NATS sync before they answer: etcd takes puts, NATS a JetStream stream of three replicas, RabbitMQ a quorum queue, Redis XADDs with one WAIT 2 behind each window. Proof: every acknowledged publish is counted on each node; for NATS in the stream with both replicas current, for RabbitMQ in the queue.",
  run(settings) {
    const { given } = settings;
    const sizesAt = (window: number): readonly number[] =>
      given.numbers("bytes", window < 1000 ? [100] : [100, 1024]);
    const ours = [...jangadaStore(settings, "leader"), ...jangadaStore(settings, "follower")];
    return contest(settings, {
      contestants: [...ours, etcd(), nats(true), nats(false), redis(), rabbitmq()],
      warmUp: warmingUp(settings),
      works: given
        .numbers("windows", [1, 100, 1000])
        .flatMap((window) =>
          sizesAt(window).map(
            (bytes) => [`${bytes} B, window ${window}`, publishing(settings, bytes, window)] as const,
          ),
        ),
    });
  },
};
