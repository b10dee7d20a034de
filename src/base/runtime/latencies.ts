/**
 * A lightweight Prometheus histogram of durations in seconds. It replaces the Prometheus client's histogram, which
 * looks up labels for every recorded value. That is too slow here, because each publish records three values.
 */

export const LATENCY_BUCKETS = [
  0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10,
];

export class Latencies {
  readonly name: string;
  readonly #help: string;
  /** The number of observations in each bucket, not cumulative. The last bucket has no upper bound. */
  readonly #counts = new Float64Array(LATENCY_BUCKETS.length + 1);
  #sum = 0;

  constructor(name: string, help: string) {
    this.name = name;
    this.#help = help;
  }

  observe(seconds: number): void {
    let bucket = 0;
    while (seconds > (LATENCY_BUCKETS[bucket] ?? Number.POSITIVE_INFINITY)) bucket += 1;
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + 1;
    this.#sum += seconds;
  }

  /**
   * Returns the histogram's numbers in Prometheus order: the cumulative count of each bucket, the sum of all
   * observed durations, and the number of observations.
   */
  values(): readonly number[] {
    let count = 0;
    const buckets = Array.from(this.#counts, (inBucket) => {
      count += inBucket;
      return count;
    });
    return [...buckets, this.#sum, count];
  }

  /** Returns the histogram in the Prometheus text exposition format. */
  text(): string {
    const { name } = this;
    const series = [...[...LATENCY_BUCKETS, "+Inf"].map((bound) => `bucket{le="${bound}"}`), "sum", "count"];
    const lines = this.values().map((value, nth) => `${name}_${series[nth]} ${value}\n`);
    return `# HELP ${name} ${this.#help}\n# TYPE ${name} histogram\n${lines.join("")}`;
  }
}
