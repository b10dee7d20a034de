/** The subscribers whose messages are checked and timed one by one. */
import { Numbering } from "../../campaigns/harness/deliveries.ts";
import { topicPath } from "../../lib/http-client.ts";
import { bytesInKernel } from "../../lib/machine.ts";
import { openMqttDrain } from "../../lib/mqtt-socket.ts";
import type { Server } from "../../lib/server.ts";
import { openSse } from "../../lib/sse-stream.ts";
import { LatencyHistogram } from "../../lib/statistics.ts";
import { MEASURED_BASE, readSequence, SEQUENCE_AT, sequenceIn } from "../clients/sequence.ts";

export const TOPIC = "load/stalled";

export interface PhaseLatency {
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** Whether latency stayed within 1.5 times the baseline at p50 and twice at p99, plus a margin for noise. */
export function isAsFast(baseline: PhaseLatency, stalled: PhaseLatency): boolean {
  return stalled.p50Ms <= baseline.p50Ms * 1.5 + 10 && stalled.p99Ms <= baseline.p99Ms * 2 + 50;
}

/** A sampled or stalled subscriber, which checks the sequence and the latency of its messages. */
export class Receiver extends Numbering {
  readonly latencies = new LatencyHistogram();
  readonly #faults: string[];
  readonly #sentAtMs: readonly number[];

  /** `sentAtMs[n]` is the time at which message n was sent. The first message that the receiver expects is the next to be sent. */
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

  /** Whether the subscriber has received the last message sent, or has found a fault. */
  get isSettled(): boolean {
    return this.last + 1 >= this.#sentAtMs.length || this.#faults.length > 0;
  }

  get fault(): string | undefined {
    return this.isSettled
      ? this.#faults[0]
      : `${this.name}: stopped at ${this.last + 1} of ${this.#sentAtMs.length}`;
  }
}

export interface Stallable {
  readonly receiver: Receiver;
  /** The server's port of the connection. `localPort` is the client's. */
  readonly serverPort: number;
  readonly localPort: number;
  pause(): void;
  resume(): void;
}

async function openSseReceiver(server: Server, receiver: Receiver): Promise<Stallable> {
  const stream = await openSse(server.http, `${topicPath(TOPIC)}/stream`, null, {
    onEvent: (event) => {
      if (event.event === "gap") receiver.takeGap();
      else receiver.take(sequenceIn(event.data) - MEASURED_BASE);
    },
    onClose: () => receiver.takeClose(),
  });
  const { localPort, pause, resume } = stream;
  return { receiver, serverPort: server.http.port, localPort, pause, resume };
}

async function openMqttReceiver(server: Server, qos: 0 | 1, receiver: Receiver): Promise<Stallable> {
  const socket = await openMqttDrain({
    ...server.mqtt,
    clientId: receiver.name,
    filter: TOPIC,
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

/** Opens the given numbers of SSE and MQTT subscribers. Every second MQTT subscriber uses QoS 1. */
export async function openReceivers(
  server: Server,
  kind: string,
  counts: { readonly sse: number; readonly mqtt: number },
  sentAtMs: readonly number[],
): Promise<Stallable[]> {
  const opened: Stallable[] = [];
  for (let at = 0; at < counts.sse; at++) {
    const receiver = new Receiver(`${kind}-sse-${at}`, sentAtMs);
    opened.push(await openSseReceiver(server, receiver));
  }
  for (let at = 0; at < counts.mqtt; at++) {
    const qos = at % 2 === 0 ? 0 : 1;
    const receiver = new Receiver(`${kind}-mqtt-qos${qos}-${at}`, sentAtMs);
    opened.push(await openMqttReceiver(server, qos, receiver));
  }
  return opened;
}

export function latencyOf(sampled: readonly Stallable[], kind: string): PhaseLatency {
  const of = sampled.map(({ receiver }) => receiver).filter(({ name }) => name.includes(kind));
  // All sampled subscribers get the same messages, so report the slowest.
  return {
    p50Ms: Math.max(...of.map(({ latencies }) => latencies.percentile(0.5))),
    p99Ms: Math.max(...of.map(({ latencies }) => latencies.percentile(0.99))),
  };
}

/** Returns the most data that waits in the kernel's socket buffers for one stalled subscriber, as a fraction of `due` bytes. */
export function kernelHeldShare(stallers: readonly Stallable[], due: number): number {
  const byServerPort = new Map<number, ReadonlyMap<number, number>>();
  let most = 0;
  for (const { serverPort, localPort } of stallers) {
    const held = byServerPort.getOrInsertComputed(serverPort, () => bytesInKernel(serverPort));
    most = Math.max(most, held.get(localPort) ?? 0);
  }
  return most / due;
}
