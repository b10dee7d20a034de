/**
 * Three phases: all subscribers read, more join and do not read, then these read too. The server's resident memory is sampled
 * throughout, and the sampled and stalled subscribers are checked message by message.
 */
import { Numbering } from "../../campaigns/harness/deliveries.js";
import { HttpConnection, topicPath } from "../../lib/http-client.js";
import { Loader } from "../../lib/loader.js";
import { bytesInKernel, peakResidentMib, residentMib } from "../../lib/machine.js";
import { openMqttDrain } from "../../lib/mqtt-socket.js";
import type { Server } from "../../lib/server.js";
import { openSse } from "../../lib/sse-stream.js";
import { LatencyHistogram } from "../../lib/statistics.js";
import { delay, waitUntil } from "../../lib/support.js";
import {
  MEASURED_BASE,
  numberedPayload,
  readSequence,
  SEQUENCE_AT,
  sequenceIn,
} from "../clients/sequence.js";
import type { MqttDrainReport } from "../loaders/mqtt-drain.js";
import type { SseDrainReport } from "../loaders/sse-drain.js";

export interface StalledPlan {
  /** Subscribers of each kind, sampled and stalled ones included. */
  readonly sse: number;
  readonly mqtt: number;
  /** Of them, how many stop reading; half of the MQTT ones are QoS 1. */
  readonly stalledSse: number;
  readonly stalledMqtt: number;
  /** Of them, how many are parsed and timed, and how many MQTT subscribers beside those are QoS 1. */
  readonly sampledEach: number;
  readonly qos1: number;
  readonly payloadBytes: number;
  readonly publishesPerSecond: number;
  /** The phase without stalled subscribers, whose latency is the reference. */
  readonly baselineSeconds: number;
  readonly stalledSeconds: number;
}

export const RESIDENT_MIB_MAX = 400;
/** How long the stalled ones may take to get everything once they read again. */
const CATCH_UP_MS_MAX = 60_000;

export interface PhaseLatency {
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** The others do not slow down: within a half at the median and twice at p99, plus a margin for noise. */
export function keepsPace(baseline: PhaseLatency, stalled: PhaseLatency): boolean {
  return stalled.p50Ms <= baseline.p50Ms * 1.5 + 10 && stalled.p99Ms <= baseline.p99Ms * 2 + 50;
}

/** A sampled or stalled subscriber: its numbers are checked and timed. */
export class Receiver extends Numbering {
  readonly latencies = new LatencyHistogram();
  readonly #faults: string[];
  readonly #sentAtMs: readonly number[];

  /** `sentAtMs[n]` is the time at which number n was sent. The receiver expects the next number to be sent. */
  constructor(name: string, sentAtMs: readonly number[]) {
    const faults: string[] = [];
    super(name, (_, detail) => faults.push(detail), sentAtMs.length);
    this.#faults = faults;
    this.#sentAtMs = sentAtMs;
  }

  override take(number: number): void {
    const sentAtMs = this.#sentAtMs[number];
    if (sentAtMs !== undefined) this.latencies.add(performance.now() - sentAtMs);
    super.take(number);
  }

  takeClose(): void {
    this.#faults.push(`${this.name}: closed after number ${this.last}`);
  }

  /** True when the receiver has the last number sent, or a fault. */
  get isSettled(): boolean {
    return this.last + 1 >= this.#sentAtMs.length || this.#faults.length > 0;
  }

  get fault(): string | undefined {
    return this.isSettled
      ? this.#faults[0]
      : `${this.name}: stopped at ${this.last + 1} of ${this.#sentAtMs.length}`;
  }
}

// Most subscribers run in processes of their own. The sampled and the stalled ones run in this one.

export interface Stallable {
  readonly receiver: Receiver;
  /** Of the two, the port of the server's end and of ours. */
  readonly serverPort: number;
  readonly localPort: number;
  pause(): void;
  resume(): void;
}

export interface Subscribers {
  readonly sseCrowd: Loader;
  readonly mqttCrowd: Loader;
  /** Subscribers of both together. */
  readonly crowdCount: number;
  readonly sampled: readonly Stallable[];
}

async function openSseReceiver(server: Server, topic: string, receiver: Receiver): Promise<Stallable> {
  const stream = await openSse(server.http, `${topicPath(topic)}/stream`, null, {
    onEvent: (event) => {
      if (event.event === "gap") receiver.takeGap();
      else receiver.take(sequenceIn(event.data) - MEASURED_BASE);
    },
    onClose: () => receiver.takeClose(),
  });
  const { localPort, pause, resume } = stream;
  return { receiver, serverPort: server.http.port, localPort, pause, resume };
}

async function openMqttReceiver(
  server: Server,
  topic: string,
  qos: 0 | 1,
  receiver: Receiver,
): Promise<Stallable> {
  const socket = await openMqttDrain({
    ...server.mqtt,
    clientId: receiver.name,
    filter: topic,
    qos,
    onPayload: (payload) => receiver.take(readSequence(payload, SEQUENCE_AT) - MEASURED_BASE),
    onClose: () => receiver.takeClose(),
  });
  return {
    receiver,
    serverPort: server.mqtt.port,
    localPort: socket.localPort ?? 0,
    pause: () => void socket.pause(),
    resume: () => void socket.resume(),
  };
}

/** `sse` SSE and `mqtt` MQTT receivers, every second one of the latter at QoS 1. */
async function openReceivers(
  server: Server,
  topic: string,
  kind: string,
  counts: { readonly sse: number; readonly mqtt: number },
  sentAtMs: readonly number[],
): Promise<Stallable[]> {
  const opened: Stallable[] = [];
  for (let at = 0; at < counts.sse; at++) {
    const receiver = new Receiver(`${kind}-sse-${at}`, sentAtMs);
    opened.push(await openSseReceiver(server, topic, receiver));
  }
  for (let at = 0; at < counts.mqtt; at++) {
    const qos = at % 2 === 0 ? 0 : 1;
    const receiver = new Receiver(`${kind}-mqtt-qos${qos}-${at}`, sentAtMs);
    opened.push(await openMqttReceiver(server, topic, qos, receiver));
  }
  return opened;
}

/** Opens the subscribers that never stall. */
async function openSubscribers(
  server: Server,
  topic: string,
  plan: StalledPlan,
  sentAtMs: readonly number[],
  cpu: number | undefined,
): Promise<Subscribers> {
  const sseCrowd = await Loader.start("load/bench/loaders/sse-drain.js", cpu);
  const mqttCrowd = await Loader.start("load/bench/loaders/mqtt-drain.js", cpu);
  const sseCount = Math.max(0, plan.sse - plan.stalledSse - plan.sampledEach);
  const mqttCount = Math.max(0, plan.mqtt - plan.stalledMqtt - plan.sampledEach);
  const path = `${topicPath(topic)}/stream`;
  await sseCrowd.ask("connect", { ...server.http, path, count: sseCount, samples: 0 }, 120_000);
  const crowd = { prefix: "crowd", filter: topic, count: mqttCount, qos1: Math.min(plan.qos1, mqttCount) };
  await mqttCrowd.ask("connect", { ...server.mqtt, ...crowd }, 120_000);
  const sampledCounts = { sse: plan.sampledEach, mqtt: plan.sampledEach };
  return {
    sseCrowd,
    mqttCrowd,
    crowdCount: sseCount + mqttCount,
    sampled: await openReceivers(server, topic, "sampled", sampledCounts, sentAtMs),
  };
}

/**
 * Subscribers that do not read from the first moment on: a socket that was read for a while has grown buffers of megabytes
 * in the kernel, which would take the whole run in without the server's noticing.
 */
async function openStallers(
  server: Server,
  topic: string,
  plan: StalledPlan,
  sentAtMs: readonly number[],
): Promise<readonly Stallable[]> {
  const counts = { sse: plan.stalledSse, mqtt: plan.stalledMqtt };
  const stallers = await openReceivers(server, topic, "stalled", counts, sentAtMs);
  for (const staller of stallers) staller.pause();
  return stallers;
}

export interface StalledReport {
  readonly residentMib: readonly number[];
  readonly peakResidentMib: number;
  readonly sseBaseline: PhaseLatency;
  readonly sseStalled: PhaseLatency;
  readonly mqttBaseline: PhaseLatency;
  readonly mqttStalled: PhaseLatency;
  readonly published: number;
  /** How far behind schedule the publisher was at its worst: a server that answers late slows all subscribers. */
  readonly publisherLateMs: number;
  /** Bytes that the crowd received, MiB, and their share of the payload bytes due (headers come on top of it). */
  readonly crowdMib: number;
  readonly crowdShare: number;
  readonly crowdClosed: number;
  /** The first fault of each sampled or stalled subscriber. */
  readonly faults: readonly string[];
  /** How many of the stalled ones received everything, and how many were told of a gap. */
  readonly stalledEverything: number;
  readonly stalledGap: number;
  /** The share of a stalled subscriber's bytes that the kernel buffered; at 1 the server met no backpressure. */
  readonly kernelHeldShare: number;
  readonly catchUpMs: number;
}

const TOPIC = "load/stalled";
const SAMPLE_PERIOD_MS = 1_000;
const SETTLE_MS = 5_000;
/** The first messages meet cold code on both sides: they are not timed. */
const WARM_UP_SECONDS = 2;

class Publishing {
  readonly sentAtMs: number[] = [];
  lateMs = 0;
  readonly #connection: HttpConnection;
  readonly #plan: StalledPlan;

  constructor(server: Server, plan: StalledPlan) {
    this.#connection = new HttpConnection(server.http);
    this.#plan = plan;
  }

  /** Publishes on schedule for so long. Throws when a publish is not acknowledged. */
  async publishFor(seconds: number): Promise<void> {
    const periodMs = 1000 / this.#plan.publishesPerSecond;
    const startedAt = performance.now();
    const count = Math.round(seconds * this.#plan.publishesPerSecond);
    for (let at = 0; at < count; at++) {
      const dueAt = startedAt + at * periodMs;
      const nowMs = performance.now();
      if (nowMs < dueAt) await delay(dueAt - nowMs);
      else this.lateMs = Math.max(this.lateMs, nowMs - dueAt);
      await this.#publish();
    }
  }

  close(): void {
    this.#connection.close();
  }

  async #publish(): Promise<void> {
    const payload = numberedPayload(MEASURED_BASE + this.sentAtMs.length, this.#plan.payloadBytes);
    this.sentAtMs.push(performance.now());
    const headers = { "content-type": "application/json" };
    const answer = await this.#connection.ask("POST", `${topicPath(TOPIC)}/messages`, payload, headers);
    if (answer.status !== 201) throw new Error(`a publish was answered ${answer.status} ${answer.body}`);
  }
}

function latencyOf(sampled: readonly Stallable[], kind: string): PhaseLatency {
  const of = sampled.map(({ receiver }) => receiver).filter(({ name }) => name.includes(kind));
  // Every sampled subscriber gets the same messages: the worst of them stands for all.
  return {
    p50Ms: Math.max(...of.map(({ latencies }) => latencies.percentile(0.5))),
    p99Ms: Math.max(...of.map(({ latencies }) => latencies.percentile(0.99))),
  };
}

const bothLatencies = (sampled: readonly Stallable[]): readonly [PhaseLatency, PhaseLatency] => [
  latencyOf(sampled, "-sse-"),
  latencyOf(sampled, "-mqtt-"),
];

/** The largest share of `due` bytes that the kernel holds for one of the stalled subscribers. */
function kernelHeldShare(stallers: readonly Stallable[], due: number): number {
  const byServerPort = new Map<number, ReadonlyMap<number, number>>();
  let most = 0;
  for (const { serverPort, localPort } of stallers) {
    const held = byServerPort.get(serverPort) ?? bytesInKernel(serverPort);
    byServerPort.set(serverPort, held);
    most = Math.max(most, held.get(localPort) ?? 0);
  }
  return most / due;
}

async function catchUp(stallers: readonly Stallable[]): Promise<number> {
  const startedAt = performance.now();
  for (const staller of stallers) staller.resume();
  await waitUntil(() => stallers.every(({ receiver }) => receiver.isSettled), CATCH_UP_MS_MAX);
  return performance.now() - startedAt;
}

async function crowdReport(
  { sseCrowd, mqttCrowd, crowdCount }: Subscribers,
  published: number,
  payloadBytes: number,
): Promise<{ readonly crowdMib: number; readonly crowdShare: number; readonly crowdClosed: number }> {
  const sse = await sseCrowd.ask<SseDrainReport>("report");
  const mqtt = await mqttCrowd.ask<MqttDrainReport>("report");
  const bytes = sse.drainedBytes + mqtt.bytes;
  return {
    crowdMib: bytes / 1024 / 1024,
    crowdShare: bytes / (published * payloadBytes * crowdCount),
    crowdClosed: sse.closed + mqtt.closed,
  };
}

/** Carries the plan out against a fresh server. `loadCpu` is the core of the crowd. */
export async function runStalled(
  server: Server,
  plan: StalledPlan,
  loadCpu: number | undefined,
  log: (line: string) => void,
): Promise<StalledReport> {
  const resident: number[] = [];
  const publishing = new Publishing(server, plan);
  const subscribers = await openSubscribers(server, TOPIC, plan, publishing.sentAtMs, loadCpu);
  const { sampled } = subscribers;
  log(`subscribed, server at ${residentMib(server.child.pid).toFixed(0)} MiB`);
  const sampling = setInterval(() => {
    if (!server.child.ended) resident.push(residentMib(server.child.pid));
  }, SAMPLE_PERIOD_MS);
  try {
    await publishing.publishFor(WARM_UP_SECONDS);
    for (const { receiver } of sampled) receiver.latencies.clear();
    await publishing.publishFor(plan.baselineSeconds);
    const [sseBaseline, mqttBaseline] = bothLatencies(sampled);
    for (const { receiver } of sampled) receiver.latencies.clear();
    const stallers = await openStallers(server, TOPIC, plan, publishing.sentAtMs);
    log(
      `baseline done, ${stallers.length} more that do not read, server at ${resident.at(-1)?.toFixed(0)} MiB`,
    );
    await publishing.publishFor(plan.stalledSeconds);
    await waitUntil(() => sampled.every((one) => one.receiver.isSettled), SETTLE_MS);
    const [sseStalled, mqttStalled] = bothLatencies(sampled);
    const due = plan.stalledSeconds * plan.publishesPerSecond * plan.payloadBytes;
    const heldShare = kernelHeldShare(stallers, due);
    log(`they read again, server at ${resident.at(-1)?.toFixed(0)} MiB`);
    const catchUpMs = await catchUp(stallers);
    const served = stallers.map(({ receiver }) => receiver).filter(({ fault }) => fault === undefined);
    const published = publishing.sentAtMs.length;
    return {
      residentMib: resident,
      peakResidentMib: peakResidentMib(server.child.pid),
      ...{ sseBaseline, sseStalled, mqttBaseline, mqttStalled },
      published,
      publisherLateMs: publishing.lateMs,
      ...(await crowdReport(subscribers, published, plan.payloadBytes)),
      catchUpMs,
      kernelHeldShare: heldShare,
      faults: [...sampled, ...stallers].flatMap(({ receiver }) => receiver.fault ?? []),
      stalledEverything: served.filter(({ gaps }) => gaps === 0).length,
      stalledGap: served.filter(({ gaps }) => gaps > 0).length,
    };
  } finally {
    clearInterval(sampling);
    publishing.close();
    await subscribers.sseCrowd.stop();
    await subscribers.mqttCrowd.stop();
  }
}
