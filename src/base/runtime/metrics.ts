/**
 * The metrics interface behind `GET /metrics`, and its implementation with @prometheus-io/client. A metric's name is
 * `jangada_` + subject + unit, followed by `_total` for counters.
 */

import { readdir, stat } from "node:fs/promises";
import { Counter, collectDefaultMetrics, Gauge, Registry } from "@prometheus-io/client";
import { systemScheduler } from "../../../common/scheduler.ts";
import { TIMER_MS_MAX } from "./clock.ts";
import { Latencies } from "./latencies.ts";

/** A counter whose label values are already set. */
export interface Count {
  inc(by?: number): void;
}

/**
 * A Prometheus counter whose current value can be read back. The broker publishes such values on its MQTT
 * `$SYS` topics, which therefore agree with the metrics.
 */
export interface Total extends Count {
  readonly total: number;
}

/** A histogram whose label values are already set. */
export interface DurationHistogram {
  observe(value: number): void;
}

export type ProtocolName = "mqtt" | "http";

/** The traffic and error counters of one client protocol, MQTT or HTTP. */
export interface ProtocolMetrics {
  readonly messagesIn: Total;
  readonly bytesIn: Total;
  readonly messagesOut: Total;
  readonly bytesOut: Total;
  /** The total number of connections opened. */
  readonly connections: Total;
  /** Counts a rejected request or packet under its error code. */
  refused(code: string): void;
  /** Counts messages that were dropped instead of being delivered to a subscriber, by reason. */
  dropped(reason: string, messages: number): void;
  /** Returns the total number of dropped messages across all reasons. */
  droppedTotal(): number;
}

type Labelled = Iterable<readonly [string, number]>;
type Labels = Readonly<Record<string, string>>;

export interface Metrics {
  protocol(name: ProtocolName): ProtocolMetrics;
  /** The time from submitting a command until it is applied, in seconds. */
  readonly publishSeconds: DurationHistogram;
  /**
   * The time from a message's commit on this node until it is handed to the subscribers that are caught up,
   * in seconds. One value is recorded per batch of messages sent.
   */
  readonly deliverySeconds: DurationHistogram;
  /** The duration of one durable append to the Raft log, in seconds. */
  readonly logAppendSeconds: DurationHistogram;
  readonly logAppends: Count;
  readonly snapshots: Count;
  /** The number of snapshots received from peers and installed. */
  readonly snapshotsInstalled: Count;
  /** The number of leader changes that this node has observed, including the loss of the leader. */
  readonly leaderChanges: Count;
  /**
   * An upper bound on the number of messages that retention removed on this node while a session or shared
   * subscription still needed them.
   */
  readonly sessionMessagesLost: Count;
  /** The number of times that this node's wall clock jumped by more than a second. */
  readonly wallClockJumps: Count;
  /** Adds a gauge that is read at each scrape. */
  gauge(name: string, help: string, read: () => number): void;
  /**
   * Registers a Prometheus gauge with one label. At each scrape, `read` returns the gauge's value for each
   * value of the label.
   */
  gauges(name: string, help: string, label: string, read: () => Labelled | Promise<Labelled>): void;
  /** Registers a gauge that counts items by several labels. `read` returns the labels of each item. */
  tally(name: string, help: string, labels: readonly string[], read: () => Promise<Iterable<Labels>>): void;
  /**
   * Registers a Prometheus counter with one label. The caller does the counting: at each scrape, `read`
   * returns the total for each value of the label. If a total decreases, Prometheus treats that as a counter
   * reset.
   */
  totals(name: string, help: string, label: string, read: () => Labelled): void;
  /** Like `totals`, for a counter without labels. */
  total(name: string, help: string, read: () => number): void;
  /**
   * Registers the Prometheus gauges for event loop delay, such as its mean and 99th percentile. `take` is
   * called once per scrape to supply their values.
   */
  loopDelays(take: () => EventLoopDelays): void;
  /**
   * Returns a metric's current values: one per label set for a counter, or the cumulative buckets, sum and
   * count for a histogram.
   */
  values(name: string): Promise<readonly number[]>;
  /** Returns a counter's current values, each with its value of `label`. A label value may occur twice. */
  valuesBy(name: string, label: string): Promise<Labelled>;
  /**
   * Returns the metrics in the Prometheus exposition format, with the content type. Metrics that `isWanted`
   * rejects are not collected.
   */
  expose(
    isWanted?: (name: string, isGauge: boolean) => boolean,
  ): Promise<{ readonly text: string; readonly contentType: string }>;
}

const DELAY_STATISTICS = ["min", "max", "mean", "stddev", "p50", "p90", "p99"] as const;
const delayName = (figure: string): string => `nodejs_eventloop_lag_${figure}_seconds`;

/** Statistics of the event loop delay, in seconds. */
export type EventLoopDelays = Readonly<Record<(typeof DELAY_STATISTICS)[number], number>>;

let ofProcess: Registry | undefined;

/**
 * Returns the registry of default process metrics. It is created only once, because the library starts
 * timers and a GC observer that cannot be stopped.
 */
function processMetrics(): Registry {
  if (ofProcess === undefined) {
    ofProcess = new Registry();
    collectDefaultMetrics({
      register: ofProcess,
      eventLoopMonitoringPrecision: TIMER_MS_MAX,
      eventLoopUtilizationTimeout: TIMER_MS_MAX,
    });
    // Remove the library's metrics of the event loop, whose sampling would wake the process 110 times per second.
    for (const figure of DELAY_STATISTICS) ofProcess.removeSingleMetric(delayName(figure));
    for (const kind of ["summary", "histogram"])
      ofProcess.removeSingleMetric(`nodejs_eventloop_utilization_${kind}`);
    // The library has gauges named `nodejs_active_..._total`, but Prometheus's linter allows the suffix
    // `_total` only on counters, not on gauges. Declare them as untyped, which passes the linter without
    // renaming them.
    for (const metric of ofProcess.getMetricsAsArray())
      if (/^nodejs_active_\w+_total$/.test(metric.name)) Object.assign(metric, { type: "untyped" });
    replaceOpenDescriptors(ofProcess);
  }
  return ofProcess;
}

/** Registers the event loop delay gauges. Each scrape reports the period since the previous scrape. */
function addLoopDelays(registry: Registry, take: () => EventLoopDelays): void {
  const collect = (): void => {
    const delays = take();
    for (const { figure, gauge } of gauges) gauge.set(delays[figure]);
  };
  const gauges = DELAY_STATISTICS.map((figure, at) => {
    const name = delayName(figure);
    const help = `Event loop delay while the loop was busy, since the last scrape: ${figure}`;
    // Only the first event loop delay gauge gets the `collect` callback, which sets the values of all of
    // them. That works because a Prometheus scrape reads the gauges in order.
    return { figure, gauge: new Gauge({ name, help, registers: [registry], ...(at === 0 && { collect }) }) };
  });
}

/**
 * Replaces the library's `process_open_fds` gauge with an asynchronous one. The original lists file
 * descriptors on the main thread, which stalls a node with many clients at each scrape.
 */
function replaceOpenDescriptors(registry: Registry): void {
  const name = "process_open_fds";
  if (registry.getSingleMetric(name) === undefined) return;
  registry.removeSingleMetric(name);
  new Gauge({
    name,
    help: "Number of open file descriptors.",
    registers: [registry],
    async collect() {
      // Keep the previous value on failure: listing the descriptors itself needs a free descriptor.
      await openDescriptors().then(
        (count) => this.set(count),
        () => undefined,
      );
    },
  });
}

/**
 * Returns the number of open file descriptors. Since Linux 6.2, that is the size of /proc/self/fd. Otherwise
 * the directory is listed, and the listing's own descriptor is subtracted.
 */
export async function openDescriptors(): Promise<number> {
  const directory = "/proc/self/fd";
  return (await stat(directory)).size || (await readdir(directory)).length - 1;
}

/** Creates a node's metrics in a separate registry, because tests run several nodes in one process. */
export function createMetrics(): Metrics {
  const registry = Registry.merge([processMetrics()]);
  const registers = [registry];
  const counter = (name: string, help: string, labelNames: string[] = []): Counter =>
    new Counter({ name: `jangada_${name}_total`, help, labelNames, registers });
  const timings: Latencies[] = [];
  const timing = (name: string, help: string): DurationHistogram => {
    const latencies = new Latencies(`jangada_${name}_seconds`, help);
    timings.push(latencies);
    return latencies;
  };
  const readers = readersOf(registers);
  const sums = (name: string, help: string): ((protocol: ProtocolName) => Total) =>
    sumsOf(readers.totals, name, help);
  const perProtocol = {
    messagesIn: sums("messages_received", "Messages received from publishers"),
    bytesIn: sums("message_received_bytes", "Payload bytes received from publishers"),
    messagesOut: sums("messages_delivered", "Messages written to subscribers' sockets"),
    bytesOut: sums("message_delivered_bytes", "Bytes written to subscribers' sockets"),
    connections: sums("connections_opened", "Connections opened"),
    refused: counter("refused", "Requests, packets and connections rejected, by code", ["edge", "code"]),
    dropped: counter("messages_dropped", "Messages dropped before delivery, by reason", ["edge", "reason"]),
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
    publishSeconds: timing("publish", "Time from submitting a command until it is applied"),
    deliverySeconds: timing("delivery", "Time from commit until delivery to live subscribers, per batch"),
    logAppendSeconds: timing("log_append", "Duration of a durable append to the Raft log"),
    logAppends: counter("log_appends", "Durable appends to the Raft log"),
    snapshots: counter("snapshots", "Raft snapshots taken"),
    snapshotsInstalled: counter("snapshots_installed", "Raft snapshots received from peers and installed"),
    leaderChanges: counter("raft_leader_changes", "Leader changes seen by this node, including leader loss"),
    sessionMessagesLost: counter(
      "session_messages_lost",
      "Upper bound on the messages that retention removed on this node while a session or shared subscription still needed them",
    ),
    wallClockJumps: counter(
      "wall_clock_jumps",
      "Number of times that this node's wall clock jumped by more than a second",
    ),
    ...readers,
    loopDelays: (take) => addLoopDelays(registry, take),
    ...outputsOf(registry, timings),
  };
}

function outputsOf(
  registry: Registry,
  timings: readonly Latencies[],
): Pick<Metrics, "values" | "valuesBy" | "expose"> {
  return {
    async values(name) {
      const timing = timings.find((it) => it.name === `jangada_${name}`);
      if (timing !== undefined) return timing.values();
      const metric = await registry.getSingleMetric(`jangada_${name}`)?.get();
      return metric?.values.map(({ value }) => value) ?? [];
    },
    async valuesBy(name, label) {
      const metric = await registry.getSingleMetric(`jangada_${name}`)?.get();
      return metric?.values.map(({ labels, value }) => [String(labels[label]), value] as const) ?? [];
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

/**
 * Collects metrics one by one, yielding to the event loop when needed. Several gauges iterate over all
 * clients, and together they would stall the node.
 */
async function readInTurns(registry: Registry, metrics: readonly { name: string }[]): Promise<string[]> {
  const texts: Promise<string>[] = [];
  for (const { name } of metrics) {
    if (systemScheduler.isDue()) await systemScheduler.nextTurn();
    const text = registry.getSingleMetricAsString(name);
    // Prevent an unhandled rejection while the other metrics are being collected. `Promise.all` reports the
    // error below.
    text.catch(() => undefined);
    texts.push(text);
  }
  return Promise.all(texts);
}

class Sum implements Total {
  total = 0;
  /** Whether the counter was ever incremented. As in the library, its series is exported only after that. */
  isCounted = false;

  inc(by = 1): void {
    this.total += by;
    this.isCounted = true;
  }
}

/**
 * Registers a Prometheus counter with one total for MQTT and one for HTTP, each kept as a plain number. Such
 * counters are incremented very often: twice per subscriber for each batch of messages. The library's own
 * counter would be too slow, because it hashes its labels on every increment.
 */
function sumsOf(totals: Metrics["totals"], name: string, help: string): (protocol: ProtocolName) => Total {
  const sums = { mqtt: new Sum(), http: new Sum() };
  totals(name, help, "edge", function* () {
    for (const [protocol, { total, isCounted }] of Object.entries(sums))
      if (isCounted) yield [protocol, total];
  });
  return (protocol) => sums[protocol];
}

/** Returns the methods that register metrics whose values come from a callback at each scrape. */
function readersOf(registers: Registry[]): Pick<Metrics, "gauge" | "gauges" | "tally" | "total" | "totals"> {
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
    tally(name, help, labelNames, read) {
      new Gauge({
        name: `jangada_${name}`,
        help,
        labelNames,
        registers,
        async collect() {
          const items = await read();
          this.reset();
          for (const labels of items) this.inc(labels);
        },
      });
    },
    total(name, help, read) {
      new Counter({
        name: `jangada_${name}_total`,
        help,
        registers,
        collect() {
          this.reset();
          this.inc(read());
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
