/** Medians, percentiles, and a latency histogram that needs only one array write for each value. */

export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

/** Returns the median, or NaN for an empty list. */
export function median(values: readonly number[]): number {
  return percentile(values, 0.5);
}

/** The interpolated value below which the fraction `share` (0 to 1) of the values lies, or NaN if there are none. */
export function percentile(values: readonly number[], share: number): number {
  if (values.length === 0) return Number.NaN;
  const sorted = [...values].sort((a, b) => a - b);
  const at = (sorted.length - 1) * share;
  const below = sorted[Math.floor(at)] ?? Number.NaN;
  const above = sorted[Math.ceil(at)] ?? Number.NaN;
  return below + (above - below) * (at - Math.floor(at));
}

const STEPS_PER_OCTAVE = 32;
const OCTAVES = 32;

/** Latencies in logarithmic steps of about 2%, from a microsecond up. */
export class LatencyHistogram {
  readonly #counts = new Uint32Array(STEPS_PER_OCTAVE * OCTAVES);
  #total = 0;
  /** The longest latency. It is exact, whereas the percentiles are approximate. */
  longestMs = 0;

  get count(): number {
    return this.#total;
  }

  add(ms: number): void {
    const step = Math.floor(Math.log2(Math.max(ms * 1000, 1)) * STEPS_PER_OCTAVE);
    const at = Math.min(step, this.#counts.length - 1);
    this.#counts[at] = (this.#counts[at] ?? 0) + 1;
    this.#total += 1;
    if (ms > this.longestMs) this.longestMs = ms;
  }

  clear(): void {
    this.#counts.fill(0);
    this.#total = 0;
    this.longestMs = 0;
  }

  /** The latency in milliseconds below which the fraction `share` (0 to 1) of the values lies, or NaN if there are none. */
  percentile(share: number): number {
    let rest = this.#total * share;
    for (let step = 0; step < this.#counts.length; step++) {
      rest -= this.#counts[step] ?? 0;
      if (rest <= 0 && this.#total > 0)
        return Math.min(2 ** ((step + 0.5) / STEPS_PER_OCTAVE) / 1000, this.longestMs);
    }
    return Number.NaN;
  }
}
