/**
 * Port and prom-client implementation of the numbers in GET /metrics. A name is `jangada_` + subject + unit, with `_total` for counters.
 */

import { readdir, stat } from "node:fs/promises";
import { Counter, collectDefaultMetrics, Gauge, Registry } from "prom-client";
import { systemScheduler } from "../../../common/scheduler.js";
import { TIMER_MS_MAX } from "./clock.js";
import { Latencies } from "./latencies.js";

/** One bound counter. */
export interface Count {
  inc(by?: number): void;
}

/** A counter that can be read: `$SYS` reports the same totals as the metrics. */
export interface Total extends Count {
  readonly total: number;
}

/** One bound histogram. */
export interface Timing {
  observe(value: number): void;
}

export type ProtocolName = "mqtt" | "http";

/** Counters of one protocol. */
export interface ProtocolMetrics {
  readonly messagesIn: Total;
  readonly bytesIn: Total;
  readonly messagesOut: Total;
  readonly bytesOut: Total;
  /** Connections that were opened. */
  readonly connections: Total;
  /** Requests or packets refused, by stable code. */
  refused(code: string): void;
  /** Messages that a subscriber did not get, by reason (every drop the broker makes is counted). */
  dropped(reason: string, messages: number): void;
  /** The dropped messages of all reasons. */
  droppedTotal(): number;
}

type Labelled = Iterable<readonly [string, number]>;

export interface Metrics {
  protocol(name: ProtocolName): ProtocolMetrics;
  /** Seconds from submit to applied, per command. */
  readonly publishSeconds: Timing;
  /** Seconds from commit on this node to hand-over to live subscribers, per flush. */
  readonly deliverySeconds: Timing;
  /** Seconds of one durable append to the Raft log. */
  readonly logAppendSeconds: Timing;
  readonly logAppends: Count;
  readonly snapshots: Count;
  /** Snapshots that peers sent and that were installed. */
  readonly snapshotsInstalled: Count;
  /** Changes of leader, or to no leader, as this node sees them. */
  readonly leaderChanges: Count;
  /** Messages that retention dropped on this node while a session or a share needed them. */
  readonly sessionMessagesLost: Count;
  /** This node's wall clock was set by more than a second. */
  readonly wallClockJumps: Count;
  /** Adds a gauge that is read at each scrape. */
  gauge(name: string, help: string, read: () => number): void;
  /** Adds a gauge with one label that is read at each scrape. */
  gauges(name: string, help: string, label: string, read: () => Labelled | Promise<Labelled>): void;
  /** Adds a counter with one label whose totals the caller keeps, read at each scrape. A lower value counts as a reset. */
  totals(name: string, help: string, label: string, read: () => Labelled): void;
  /** Adds the gauges of the event loop's delay. */
  loopDelays(take: () => Delays): void;
  /** A counter's value for each set of labels; or a histogram's cumulative buckets, then its sum and count. */
  values(name: string): Promise<readonly number[]>;
  /** The exposition text and its content type. With `isWanted`, the other metrics are not even read. */
  expose(
    isWanted?: (name: string, isGauge: boolean) => boolean,
  ): Promise<{ readonly text: string; readonly contentType: string }>;
}

const DELAY_FIGURES = ["min", "max", "mean", "stddev", "p50", "p90", "p99"] as const;
const delayName = (figure: string): string => `nodejs_eventloop_lag_${figure}_seconds`;

/** Of the event loop, in seconds. */
export type Delays = Readonly<Record<(typeof DELAY_FIGURES)[number], number>>;

let ofProcess: Registry | undefined;

/** Made once: prom-client starts a timer and an observer of the garbage collector for them, and cannot stop either. */
function processMetrics(): Registry {
  if (ofProcess === undefined) {
    ofProcess = new Registry();
    collectDefaultMetrics({ register: ofProcess, eventLoopMonitoringPrecision: TIMER_MS_MAX });
    // Its gauges of the delay would wake the process a hundred times a second.
    for (const figure of DELAY_FIGURES) ofProcess.removeSingleMetric(delayName(figure));
    // Prometheus keeps `_total` for counters, so its checker refuses these gauges. Without a type, their names can stay.
    for (const metric of ofProcess.getMetricsAsArray())
      if (/^nodejs_active_\w+_total$/.test(metric.name)) Object.assign(metric, { type: "untyped" });
    replaceOpenDescriptors(ofProcess);
  }
  return ofProcess;
}

/** Each scrape begins a new sample. */
function addLoopDelays(registry: Registry, take: () => Delays): void {
  const collect = (): void => {
    const delays = take();
    for (const { figure, gauge } of gauges) gauge.set(delays[figure]);
  };
  const gauges = DELAY_FIGURES.map((figure, at) => {
    const name = delayName(figure);
    const help = `The event loop's delay while it was busy, since the last scrape: ${figure}`;
    // A scrape collects the gauges in order, and the first one sets them all.
    return { figure, gauge: new Gauge({ name, help, registers: [registry], ...(at === 0 && { collect }) }) };
  });
}

/** prom-client lists the descriptors on the main thread, which would hold up a node with many clients at each scrape. */
function replaceOpenDescriptors(registry: Registry): void {
  const name = "process_open_fds";
  if (registry.getSingleMetric(name) === undefined) return;
  registry.removeSingleMetric(name);
  new Gauge({
    name,
    help: "Number of open file descriptors.",
    registers: [registry],
    async collect() {
      // Listing needs a descriptor too. Without one the last figure stays.
      await openDescriptors().then(
        (count) => this.set(count),
        () => undefined,
      );
    },
  });
}

/** Since Linux 6.2 the directory's size is their number. A list includes its own descriptor. */
async function openDescriptors(): Promise<number> {
  const directory = "/proc/self/fd";
  return (await stat(directory)).size || (await readdir(directory)).length - 1;
}

/** Real metrics in a registry of their own (several nodes may live in one process, in tests). */
export function createMetrics(): Metrics {
  const registry = Registry.merge([processMetrics()]);
  const registers = [registry];
  const counter = (name: string, help: string, labelNames: string[] = []): Counter =>
    new Counter({ name: `jangada_${name}_total`, help, labelNames, registers });
  const timings: Latencies[] = [];
  const timing = (name: string, help: string): Timing => {
    const latencies = new Latencies(`jangada_${name}_seconds`, help);
    timings.push(latencies);
    return latencies;
  };
  const readers = readersOf(registers);
  const sums = (name: string, help: string): ((protocol: ProtocolName) => Total) =>
    sumsOf(readers.totals, name, help);
  const perProtocol = {
    messagesIn: sums("messages_received", "Messages taken from publishers"),
    bytesIn: sums("message_received_bytes", "Payload bytes taken from publishers"),
    messagesOut: sums("messages_delivered", "Messages handed to subscribers' sockets"),
    bytesOut: sums("message_delivered_bytes", "Bytes handed to subscribers' sockets"),
    connections: sums("connections_opened", "Connections opened"),
    refused: counter("refused", "Requests, packets and connections refused, by code", ["edge", "code"]),
    dropped: counter("messages_dropped", "Messages a subscriber did not get, by reason", ["edge", "reason"]),
  };
  const droppedTotals = { mqtt: 0, http: 0 };
  return {
    protocol: (protocol) => ({
      messagesIn: perProtocol.messagesIn(protocol),
      bytesIn: perProtocol.bytesIn(protocol),
      messagesOut: perProtocol.messagesOut(protocol),
      bytesOut: perProtocol.bytesOut(protocol),
      connections: perProtocol.connections(protocol),
      refused: (code) => perProtocol.refused.labels(protocol, code).inc(),
      dropped: (reason, messages) => {
        droppedTotals[protocol] += messages;
        perProtocol.dropped.labels(protocol, reason).inc(messages);
      },
      droppedTotal: () => droppedTotals[protocol],
    }),
    publishSeconds: timing("publish", "From submit to applied, per command"),
    deliverySeconds: timing("delivery", "From commit to hand-over to live subscribers, per flush"),
    logAppendSeconds: timing("log_append", "One durable append to the Raft log"),
    logAppends: counter("log_appends", "Durable appends to the Raft log"),
    snapshots: counter("snapshots", "Snapshots taken"),
    snapshotsInstalled: counter("snapshots_installed", "Snapshots from peers that were installed"),
    leaderChanges: counter("raft_leader_changes", "Changes of leader, or to none, as this node saw them"),
    sessionMessagesLost: counter(
      "session_messages_lost",
      "Messages that retention dropped here while a session or a share still needed them, at most",
    ),
    wallClockJumps: counter(
      "wall_clock_jumps",
      "How often this node's wall clock was set, by more than a second",
    ),
    ...readers,
    loopDelays: (take) => addLoopDelays(registry, take),
    ...outputsOf(registry, timings),
  };
}

function outputsOf(registry: Registry, timings: readonly Latencies[]): Pick<Metrics, "values" | "expose"> {
  return {
    async values(name) {
      const timing = timings.find((it) => it.name === `jangada_${name}`);
      if (timing !== undefined) return timing.values();
      const metric = await registry.getSingleMetric(`jangada_${name}`)?.get();
      return metric?.values.map(({ value }) => value) ?? [];
    },
    async expose(isWanted = () => true) {
      const wanted = registry.getMetricsAsArray().filter((it) => isWanted(it.name, it instanceof Gauge));
      const texts = await readInTurns(registry, wanted);
      const own = timings.filter(({ name }) => isWanted(name, false));
      const parts = [...texts.map((text) => `${text}\n`), ...own.map((timing) => timing.text())];
      return { text: parts.join("\n"), contentType: registry.contentType };
    },
  };
}

/** Several gauges look at every client, and together they would stall the node. */
async function readInTurns(registry: Registry, metrics: readonly { name: string }[]): Promise<string[]> {
  const texts: Promise<string>[] = [];
  for (const { name } of metrics) {
    if (systemScheduler.isDue()) await systemScheduler.nextTurn();
    const text = registry.getSingleMetricAsString(name);
    // A failure must not count as unhandled while the others are being read.
    text.catch(() => undefined);
    texts.push(text);
  }
  return Promise.all(texts);
}

class Sum implements Total {
  total = 0;
  /** A series appears with its first count, as prom-client's own do. */
  isCounted = false;

  inc(by = 1): void {
    this.total += by;
    this.isCounted = true;
  }
}

/** A counter for each protocol that is one addition. prom-client's hashes its labels at every count, twice for each subscriber in a flush. */
function sumsOf(totals: Metrics["totals"], name: string, help: string): (protocol: ProtocolName) => Total {
  const sums = { mqtt: new Sum(), http: new Sum() };
  totals(name, help, "edge", function* () {
    for (const [protocol, { total, isCounted }] of Object.entries(sums))
      if (isCounted) yield [protocol, total];
  });
  return (protocol) => sums[protocol];
}

/** The metrics that are read at each scrape. */
function readersOf(registers: Registry[]): Pick<Metrics, "gauge" | "gauges" | "totals"> {
  return {
    gauge(name, help, read) {
      new Gauge({
        name: `jangada_${name}`,
        help,
        registers,
        collect() {
          this.set(read());
        },
      });
    },
    gauges(name, help, label, read) {
      new Gauge({
        name: `jangada_${name}`,
        help,
        labelNames: [label],
        registers,
        async collect() {
          const values = await read();
          this.reset();
          for (const [value, number] of values) this.labels(value).set(number);
        },
      });
    },
    totals(name, help, label, read) {
      new Counter({
        name: `jangada_${name}_total`,
        help,
        labelNames: [label],
        registers,
        collect() {
          this.reset();
          for (const [value, number] of read()) this.labels(value).inc(number);
        },
      });
    },
  };
}
