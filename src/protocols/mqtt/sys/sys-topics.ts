/**
 * The values of a node's `$SYS` topics (MQTT 5.0, 4.7.2). The names follow mosquitto's, so that its
 * monitoring tools work here. "Messages" are PUBLISH packets.
 */

import type { Clock } from "../../../base/runtime/clock.ts";
import type { ProtocolMetrics } from "../../../base/runtime/metrics.ts";
import type { NodeFigures } from "../../../replica/broker.ts";
import type { Numbers, ProcessStats } from "../../../services/overview/statistics/worker-tally.ts";

export interface SysStatisticsOptions {
  readonly version: string;
  readonly heapBytes: () => number;
  readonly clients: {
    readonly size: number;
    all(): readonly { readonly subscriptions: { readonly localCount: number } }[];
  };
  readonly metrics: ProtocolMetrics;
  readonly traffic: Traffic;
  readonly clock: Clock;
}

export type SysStorageStatistics = Pick<NodeFigures, "storedMessages" | "storedBytes">;

const PREFIX = "$SYS/broker/";

export class SysStatistics {
  readonly #options: SysStatisticsOptions;
  readonly #startMs: number;
  readonly #loads: LoadAverages;
  #connectedMax = 0;

  constructor(options: SysStatisticsOptions) {
    this.#options = options;
    this.#startMs = options.clock.monotonicMs();
    this.#loads = new LoadAverages(this.#startMs);
  }

  /**
   * Returns the statistics of this process. `details` adds the heap size and the subscription count, which
   * requires visiting every client and is not needed for periodic samples.
   */
  own(details = true): ProcessStats {
    const { clients, heapBytes } = this.#options;
    let subscriptions = 0;
    if (details) for (const client of clients.all()) subscriptions += client.subscriptions.localCount;
    const gauges = { clients: clients.size, ...(details && { subscriptions, heapBytes: heapBytes() }) };
    return { counters: this.#totals(), gauges };
  }

  /**
   * Updates the peak client count and the load averages. It runs at every interval, even without subscribers,
   * because both need every sample.
   */
  sample({ counters, gauges: { clients = 0 } }: ProcessStats): void {
    this.#connectedMax = Math.max(this.#connectedMax, clients);
    this.#loads.sample(counters, this.#options.clock.monotonicMs());
  }

  /**
   * Returns the `$SYS` values as pairs of topic name and payload. The storage topics are omitted if `stored`
   * is `null`.
   */
  topics(
    { counters, gauges }: ProcessStats,
    node: NodeFigures,
    stored: SysStorageStatistics | null,
  ): readonly (readonly [string, string])[] {
    const { version, clock } = this.#options;
    const uptimeSeconds = Math.floor((clock.monotonicMs() - this.#startMs) / 1000);
    const texts: (readonly [string, string])[] = [
      ["version", `jangada version ${version}`],
      ["uptime", `${uptimeSeconds} seconds`],
    ];
    const counts = { ...this.#gauges(gauges, node, stored), ...counters };
    for (const [name, value] of Object.entries(counts)) texts.push([name, String(value)]);
    for (const [name, value] of this.#loads.entries())
      texts.push([`load/${name.replace("publish/messages/", "publish/")}`, value]);
    return texts.map(([name, value]) => [PREFIX + name, value]);
  }

  #gauges(
    { clients = 0, subscriptions = 0, heapBytes = 0 }: Numbers,
    node: NodeFigures,
    stored: SysStorageStatistics | null,
  ): Numbers {
    this.#connectedMax = Math.max(this.#connectedMax, clients);
    return {
      "clients/connected": clients,
      "clients/active": clients,
      "clients/disconnected": node.sessionsOffline,
      "clients/inactive": node.sessionsOffline,
      "clients/total": clients + node.sessionsOffline,
      "clients/maximum": this.#connectedMax,
      "subscriptions/count": node.subscriptions + subscriptions,
      "shared_subscriptions/count": node.sharedSubscriptions,
      "retained messages/count": node.retainedMessages,
      ...(stored && {
        "messages/stored": stored.storedMessages,
        "store/messages/count": stored.storedMessages,
        "store/messages/bytes": stored.storedBytes,
      }),
      "heap/current": heapBytes,
    };
  }

  /** Returns the message, byte and connection totals since startup. */
  #totals(): Readonly<Record<string, number>> {
    const { metrics, traffic } = this.#options;
    return {
      "messages/received": metrics.messagesIn.total,
      "messages/sent": metrics.messagesOut.total,
      "publish/messages/received": metrics.messagesIn.total,
      "publish/messages/sent": metrics.messagesOut.total,
      "publish/messages/dropped": metrics.droppedTotal(),
      "publish/bytes/received": metrics.bytesIn.total,
      "publish/bytes/sent": metrics.bytesOut.total,
      "bytes/received": traffic.bytesIn,
      "bytes/sent": traffic.bytesOut,
      connections: metrics.connections.total,
    };
  }
}

/** Counts the bytes received and sent on all MQTT connections. */
export class Traffic {
  bytesIn = 0;
  bytesOut = 0;
}

const MINUTE_MS = 60_000;
const SPANS = [
  ["1min", 1 * MINUTE_MS],
  ["5min", 5 * MINUTE_MS],
  ["15min", 15 * MINUTE_MS],
] as const;

/** One counter's last sampled total, and the moving averages of its rate per minute. */
interface Averaged {
  total: number;
  readonly perMinute: number[];
}

/**
 * Computes events per minute as moving averages over 1, 5 and 15 minutes, like an operating system's load
 * average.
 */
export class LoadAverages {
  readonly #averaged = new Map<string, Averaged>();
  #atMs: number;

  /** Creates the averages, assuming that all counters were 0 at the monotonic time `startMs`. */
  constructor(startMs: number) {
    this.#atMs = startMs;
  }

  /** Updates the moving averages from `totals`, the counter values since startup. */
  sample(totals: Readonly<Record<string, number>>, nowMs: number): void {
    const elapsedMs = nowMs - this.#atMs;
    if (elapsedMs <= 0) return;
    this.#atMs = nowMs;
    for (const [name, total] of Object.entries(totals)) {
      const averaged = this.#averaged.getOrInsertComputed(name, () => ({
        total: 0,
        perMinute: SPANS.map(() => 0),
      }));
      const present = ((total - averaged.total) * MINUTE_MS) / elapsedMs;
      averaged.total = total;
      for (const [index, [, spanMs]] of SPANS.entries()) {
        const before = averaged.perMinute[index] ?? 0;
        averaged.perMinute[index] = present + Math.exp(-elapsedMs / spanMs) * (before - present);
      }
    }
  }

  /** Yields each average's name, such as `connections/1min`, and its value with two decimals. */
  *entries(): IterableIterator<readonly [string, string]> {
    for (const [name, { perMinute }] of this.#averaged) {
      for (const [index, [span]] of SPANS.entries()) {
        yield [`${name}/${span}`, (perMinute[index] ?? 0).toFixed(2)];
      }
    }
  }
}
