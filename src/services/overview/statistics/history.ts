/**
 * Records one hour of rates and latencies for this node and its workers, computed from changes in its
 * metrics.
 */
import type { Clock } from "../../../base/runtime/clock.ts";
import { LATENCY_BUCKETS } from "../../../base/runtime/latencies.ts";
import type { Metrics } from "../../../base/runtime/metrics.ts";
import type { NodeLinks } from "../../../replica/peers/node-query.ts";
import type { HistoryPoint } from "../base/report.ts";
import { type Meters, rounded, STEP_MS } from "./meters.ts";
import { combined, type Numbers, type ProcessStats, WorkerTally } from "./worker-tally.ts";

export interface HistorySources {
  readonly metrics: Pick<Metrics, "values" | "valuesBy">;
  readonly meters: Meters;
  readonly clock: Clock;
  readonly clientCount: () => number;
  readonly links?: NodeLinks;
}

const POINTS_MAX = 3_600_000 / STEP_MS;

const COUNTERS = {
  messagesIn: "messages_received",
  bytesIn: "message_received_bytes",
  messagesOut: "messages_delivered",
  bytesOut: "message_delivered_bytes",
  refused: "refused",
  lost: "session_messages_lost",
  leaderChanges: "raft_leader_changes",
  logDropped: "dropped_log_lines",
};
/** The counters that problems are derived from, each with the label by which it is kept apart. */
const LABELLED = {
  refused: "code",
  messages_dropped: "reason",
  login_questions: "outcome",
  logins_unasked: "reason",
};
/** Matches the counters whose growth is kept for each step. They stand still on a healthy, quiet node. */
const EVENT = new RegExp(`^(?:lost$|leaderChanges$|logDropped$|(?:${Object.keys(LABELLED).join("|")}) )`);
const TIMINGS = ["publish", "delivery", "log_append"] as const;

/**
 * Reads this process's counters and gauges. Each bucket of a latency histogram is returned as a separate
 * counter. For example, `publish 3` is bucket 3 of the publish latency histogram. So is each label value of
 * the counters in `LABELLED`, as in `refused overloaded`.
 */
async function figuresOf({ metrics, clientCount }: HistorySources): Promise<ProcessStats> {
  const counters: Record<string, number> = {};
  for (const [name, metric] of Object.entries(COUNTERS))
    counters[name] = (await metrics.values(`${metric}_total`)).reduce((all, value) => all + value, 0);
  for (const [metric, label] of Object.entries(LABELLED))
    for (const [value, count] of await metrics.valuesBy(`${metric}_total`, label))
      counters[`${metric} ${value}`] = (counters[`${metric} ${value}`] ?? 0) + count;
  for (const timing of TIMINGS)
    for (const [bucket, count] of (await metrics.values(`${timing}_seconds`)).entries())
      counters[`${timing} ${bucket}`] = count;
  return { counters, gauges: { clients: clientCount(), ...memory() } };
}

interface Totals extends ProcessStats {
  readonly atMs: number;
  readonly published: number;
}

function growthOf(before: Totals, now: Totals, counter: string): number {
  return (now.counters[counter] ?? 0) - (before.counters[counter] ?? 0);
}

export class History {
  readonly #sources: HistorySources;
  readonly #steps: { readonly point: HistoryPoint; readonly events: Numbers }[] = [];
  readonly #workers: WorkerTally | undefined;
  #older: Promise<Totals>;
  #newer: Promise<Totals>;

  constructor(sources: HistorySources) {
    const { links, clock } = sources;
    this.#sources = sources;
    this.#workers =
      links && new WorkerTally({ links, clock, name: "figures-history", read: () => figuresOf(sources) });
    this.#newer = this.#totals();
    this.#older = this.#newer;
  }

  /**
   * Adds a data point with the message rates and latencies since the previous call. Must be called every
   * `STEP_MS`.
   */
  async step(): Promise<void> {
    this.#older = this.#newer;
    this.#newer = this.#totals();
    const [before, now] = await Promise.all([this.#older, this.#newer]);
    const events: Record<string, number> = {};
    for (const counter in now.counters)
      if (growthOf(before, now, counter) > 0 && EVENT.test(counter))
        events[counter] = growthOf(before, now, counter);
    this.#steps.push({ point: this.#between(before, now), events });
    if (this.#steps.length > POINTS_MAX) this.#steps.shift();
  }

  /**
   * Returns the current rates and latencies, measured over the same window as the rates of clients and
   * topics.
   */
  async now(): Promise<HistoryPoint> {
    return this.#between(...(await Promise.all([this.#older, this.#totals()])));
  }

  since(atMs: number): HistoryPoint[] {
    return this.#steps.map(({ point }) => point).filter(({ at }) => at > atMs);
  }

  /** The number of messages that sessions and shared subscriptions lost to retention in the last hour. */
  get lost(): number {
    return this.#steps.reduce((sum, { events }) => sum + (events["lost"] ?? 0), 0);
  }

  /** Returns how much each counter that matches `EVENT` grew in each step of the last `spanMs`. */
  eventsByStep(spanMs: number): readonly Numbers[] {
    return this.#steps.slice(-Math.ceil(spanMs / STEP_MS)).map(({ events }) => events);
  }

  /** Returns how much each counter that matches `EVENT` grew in the last `spanMs`. */
  events(spanMs: number): Numbers {
    return combined(this.eventsByStep(spanMs));
  }

  async #totals(): Promise<Totals> {
    const { clock, meters } = this.#sources;
    const atMs = clock.monotonicMs();
    const published = meters.published;
    const own = await figuresOf(this.#sources);
    return { ...((await this.#workers?.addTo(own)) ?? own), atMs, published };
  }

  #between(before: Totals, now: Totals): HistoryPoint {
    const seconds = Math.max(STEP_MS, now.atMs - before.atMs) / 1_000;
    const rate = (name: keyof typeof COUNTERS): number => rounded(growthOf(before, now, name) / seconds);
    const quantile = (timing: (typeof TIMINGS)[number], fraction: number): number | null =>
      quantileMs((bucket) => growthOf(before, now, `${timing} ${bucket}`), fraction);
    const { clients = 0, memoryBytes = 0, heapBytes = 0 } = now.gauges;
    return {
      at: this.#sources.clock.nowMs(),
      published: rounded((now.published - before.published) / seconds),
      messagesIn: rate("messagesIn"),
      bytesIn: rate("bytesIn"),
      messagesOut: rate("messagesOut"),
      bytesOut: rate("bytesOut"),
      refused: rate("refused"),
      clients,
      memoryBytes,
      heapBytes,
      publishP50Ms: quantile("publish", 0.5),
      publishP99Ms: quantile("publish", 0.99),
      deliveryP99Ms: quantile("delivery", 0.99),
      diskP50Ms: quantile("log_append", 0.5),
      diskP99Ms: quantile("log_append", 0.99),
    };
  }
}

function memory(): Pick<HistoryPoint, "memoryBytes" | "heapBytes"> {
  try {
    const { rss, heapUsed } = process.memoryUsage();
    return { memoryBytes: rss, heapBytes: heapUsed };
  } catch {
    // Report zero: reading the memory usage needs a file descriptor, and none may be available.
    return { memoryBytes: 0, heapBytes: 0 };
  }
}

/**
 * Estimates a latency quantile in milliseconds from a histogram's cumulative bucket counts, so its precision
 * is limited by the buckets. Returns `null` if there are no observations.
 */
function quantileMs(upTo: (bucket: number) => number, fraction: number): number | null {
  const place = fraction * upTo(LATENCY_BUCKETS.length);
  if (place === 0) return null;
  let lower = 0;
  for (const [bucket, upper] of LATENCY_BUCKETS.entries()) {
    const below = upTo(bucket - 1);
    const count = upTo(bucket);
    if (count >= place)
      return rounded(1_000 * (lower + ((upper - lower) * (place - below)) / (count - below)));
    lower = upper;
  }
  return 1_000 * lower;
}
