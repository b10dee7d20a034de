/** Records latencies, latency peaks and the load generator's pauses. Each sample clears the records, which bounds memory. */
import { LatencyHistogram } from "../../../lib/statistics.ts";
import { byKind, type Kind, type Latency, type Pause, PEAK_MS, type Peak, type Span } from "../run.ts";

const PAUSE_MS = 20;

export interface Notes {
  readonly latency: Readonly<Record<Kind, Latency>>;
  readonly peaks: readonly Peak[];
  readonly pauses: readonly Pause[];
}

function latencyOf(histogram: LatencyHistogram): Latency {
  const at = (share: number): number | null =>
    histogram.count === 0 ? null : Number(histogram.percentile(share).toPrecision(3));
  const max = histogram.count === 0 ? null : Number(histogram.longestMs.toFixed(1));
  return { deliveries: histogram.count, p50: at(0.5), p99: at(0.99), p999: at(0.999), max };
}

export class Watch {
  readonly #recent = byKind(() => new LatencyHistogram());
  readonly #whole = byKind(() => new LatencyHistogram());
  readonly #peaks: Peak[] = [];
  readonly #pauses: Pause[] = [];
  /** The current peak, which later deliveries may still extend. */
  #open: Peak | undefined;
  #lastLateAtMs = 0;
  #tick: { readonly ms: number; readonly runningMs: number } | undefined;

  delivered(kind: Kind, ms: number, nowAtMs = Date.now()): void {
    this.#recent[kind].add(ms);
    this.#whole[kind].add(ms);
    if (ms <= PEAK_MS) return;
    if (nowAtMs - ms > this.#lastLateAtMs) this.closePeak();
    this.#lastLateAtMs = nowAtMs;
    const open = this.#open ?? { endAtMs: nowAtMs, ms: 0, kinds: [], deliveries: 0 };
    this.#open = {
      ...(ms > open.ms ? { endAtMs: nowAtMs, ms: Math.ceil(ms) } : open),
      kinds: open.kinds.includes(kind) ? open.kinds : [...open.kinds, kind],
      deliveries: open.deliveries + 1,
    };
  }

  closePeak(): void {
    if (this.#open !== undefined) this.#peaks.push(this.#open);
    this.#open = undefined;
  }

  /** Detects pauses of this process. Call it about once a millisecond. */
  tick(nowMs: number): void {
    const { user, system } = process.cpuUsage();
    const runningMs = (user + system) / 1000;
    const last = this.#tick;
    if (last !== undefined && nowMs - last.ms >= PAUSE_MS) {
      const ms = Math.round(nowMs - last.ms);
      this.#pauses.push({ endAtMs: Date.now(), ms, runningMs: Math.round(runningMs - last.runningMs) });
    }
    this.#tick = { ms: nowMs, runningMs };
  }

  collected(collection: Span): void {
    this.#pauses.push({ ...collection, runningMs: collection.ms, isCollection: true });
  }

  /** Returns and clears what was recorded since the last call. */
  take(): Notes {
    const latency = byKind((kind) => latencyOf(this.#recent[kind]));
    for (const histogram of Object.values(this.#recent)) histogram.clear();
    return { latency, peaks: this.#peaks.splice(0), pauses: this.#pauses.splice(0) };
  }

  /** Discards the measurements of the warm-up. */
  clear(): void {
    this.closePeak();
    this.take();
    for (const histogram of Object.values(this.#whole)) histogram.clear();
  }

  whole(kind: Kind): Latency {
    return latencyOf(this.#whole[kind]);
  }
}
