/** An hour of this node's rates and latencies, from the differences of its metrics. */
import type { Clock } from "../runtime/clock.js";
import { LATENCY_BUCKETS } from "../runtime/latencies.js";
import type { Metrics } from "../runtime/metrics.js";
import { type Meters, rounded, STEP_MS } from "./meters.js";
import type { Point } from "./report.js";

export interface HistorySources {
  readonly metrics: Pick<Metrics, "values">;
  readonly meters: Meters;
  readonly clock: Clock;
  readonly clientCount: () => number;
}

const POINTS_MAX = 3_600_000 / STEP_MS;

async function totalsOf({ metrics, meters, clock }: HistorySources) {
  const sum = async (name: string): Promise<number> =>
    (await metrics.values(`${name}_total`)).reduce((all, value) => all + value, 0);
  return {
    atMs: clock.monotonicMs(),
    counts: {
      published: meters.published,
      messagesIn: await sum("messages_received"),
      bytesIn: await sum("message_received_bytes"),
      messagesOut: await sum("messages_delivered"),
      bytesOut: await sum("message_delivered_bytes"),
      refused: await sum("refused"),
      lost: await sum("session_messages_lost"),
    },
    publish: await metrics.values("publish_seconds"),
    delivery: await metrics.values("delivery_seconds"),
    disk: await metrics.values("log_append_seconds"),
  };
}

type Totals = Awaited<ReturnType<typeof totalsOf>>;

export class History {
  readonly #sources: HistorySources;
  readonly #steps: { readonly point: Point; readonly lost: number }[] = [];
  #older: Promise<Totals>;
  #newer: Promise<Totals>;

  constructor(sources: HistorySources) {
    this.#sources = sources;
    this.#newer = totalsOf(sources);
    this.#older = this.#newer;
  }

  /** To be called every `STEP_MS`. */
  async step(): Promise<void> {
    this.#older = this.#newer;
    this.#newer = totalsOf(this.#sources);
    const [before, now] = await Promise.all([this.#older, this.#newer]);
    this.#steps.push({ point: this.#between(before, now), lost: now.counts.lost - before.counts.lost });
    if (this.#steps.length > POINTS_MAX) this.#steps.shift();
  }

  /** Covers the same time as the rates of clients and topics. */
  async now(): Promise<Point> {
    return this.#between(await this.#older, await totalsOf(this.#sources));
  }

  since(atMs: number): Point[] {
    return this.#steps.map(({ point }) => point).filter(({ at }) => at > atMs);
  }

  /** Messages that sessions and shares lost to retention within the hour. */
  get lost(): number {
    return this.#steps.reduce((sum, { lost }) => sum + lost, 0);
  }

  #between(before: Totals, now: Totals): Point {
    const seconds = Math.max(STEP_MS, now.atMs - before.atMs) / 1_000;
    const rate = (name: keyof Totals["counts"]): number =>
      rounded((now.counts[name] - before.counts[name]) / seconds);
    return {
      at: this.#sources.clock.nowMs(),
      published: rate("published"),
      messagesIn: rate("messagesIn"),
      bytesIn: rate("bytesIn"),
      messagesOut: rate("messagesOut"),
      bytesOut: rate("bytesOut"),
      refused: rate("refused"),
      clients: this.#sources.clientCount(),
      ...memory(),
      publishP50Ms: quantileMs(before.publish, now.publish, 0.5),
      publishP99Ms: quantileMs(before.publish, now.publish, 0.99),
      deliveryP99Ms: quantileMs(before.delivery, now.delivery, 0.99),
      diskP50Ms: quantileMs(before.disk, now.disk, 0.5),
      diskP99Ms: quantileMs(before.disk, now.disk, 0.99),
    };
  }
}

function memory(): Pick<Point, "memoryBytes" | "heapBytes"> {
  try {
    const { rss, heapUsed } = process.memoryUsage();
    return { memoryBytes: rss, heapBytes: heapUsed };
  } catch {
    // Reading them takes a file descriptor, and there may be none left.
    return { memoryBytes: 0, heapBytes: 0 };
  }
}

/** Between two readings of a histogram's cumulative buckets, as exact as those; `null` without observations. */
function quantileMs(before: readonly number[], now: readonly number[], share: number): number | null {
  const upTo = (bucket: number): number => (now[bucket] ?? 0) - (before[bucket] ?? 0);
  const place = share * upTo(LATENCY_BUCKETS.length);
  if (place === 0) return null;
  let lower = 0;
  for (const [bucket, upper] of LATENCY_BUCKETS.entries()) {
    const [below, count] = [upTo(bucket - 1), upTo(bucket)];
    if (count >= place)
      return rounded(1_000 * (lower + ((upper - lower) * (place - below)) / (count - below)));
    lower = upper;
  }
  return 1_000 * lower;
}
