/** Measures the rate and latency of a period of load, and the CPU time of the servers and the load generator. */
import { cpuSeconds, threadMeter } from "../../lib/machine.ts";
import type { LatencyHistogram } from "../../lib/statistics.ts";
import { delay } from "../../lib/support.ts";

export interface Timing {
  readonly warmUpMs: number;
  readonly measureMs: number;
  /** The process ids of the servers. */
  readonly pids: readonly number[];
}

export type Latency = Record<"p50" | "p99" | "p999", number>;
export type Metered = Latency & Record<"rate" | "cpuEach" | "serverCpu" | "loadCpu", number>;

export function latencyOf(latencies: LatencyHistogram | undefined): Latency {
  const at = (share: number): number => latencies?.percentile(share) ?? Number.NaN;
  return { p50: at(0.5), p99: at(0.99), p999: at(0.999) };
}

/** Returns a function that reports the CPU seconds that these processes have used since this call. */
export function cpuMeter(pids: readonly number[]): () => number {
  const total = (): number => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
  const before = total();
  return () => total() - before;
}

/** Returns a function that reports the fraction of a core that these processes have used since the last reading. */
export function coreMeter(pids: readonly number[]): () => number {
  const meters = pids.map(threadMeter);
  return () => meters.reduce((sum, read) => sum + read().core, 0);
}

/** Measures a load that runs in this process. `done` returns the number of messages completed so far. */
export async function meter(
  timing: Timing,
  done: () => number,
  latencies?: LatencyHistogram,
): Promise<Metered> {
  await delay(timing.warmUpMs);
  latencies?.clear();
  const [server, load] = [cpuMeter(timing.pids), cpuMeter([process.pid])];
  const [before, startedAt] = [done(), performance.now()];
  await delay(timing.measureMs);
  const [count, seconds] = [done() - before, (performance.now() - startedAt) / 1000];
  return {
    rate: count / seconds,
    ...latencyOf(latencies),
    cpuEach: (server() / count) * 1e6,
    serverCpu: server() / seconds,
    loadCpu: load() / seconds,
  };
}
