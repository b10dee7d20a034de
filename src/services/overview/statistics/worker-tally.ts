/** Aggregates statistics across a node's worker processes. A node without workers sends no queries. */
import * as z from "zod";
import type { Clock } from "../../../base/runtime/clock.ts";
import { type NodeLinks, NodeQuery, workersOf } from "../../../replica/peers/node-query.ts";

export type Numbers = Readonly<Record<string, number>>;

export interface ProcessStats {
  /**
   * Cumulative totals since startup. The totals of exited workers stay included, so a node's totals never
   * decrease.
   */
  readonly counters: Numbers;
  /** Current values. A worker's gauges are dropped when it exits. */
  readonly gauges: Numbers;
}

/** Combines the values that two processes report for `key` into one value. */
export type Combine = (one: number, other: number, key: string) => number;

export interface TallyOptions {
  readonly links: NodeLinks;
  readonly clock: Clock;
  /** The name under which the statistics query is sent between processes. */
  readonly name: string;
  /**
   * Reads this worker process's counters and gauges. It may skip the gauges if `withGauges` is false, because
   * the caller then ignores them.
   */
  readonly read: (withGauges: boolean) => Promise<ProcessStats>;
  /** How to combine gauges across processes. Defaults to summing them. */
  readonly combine?: Combine;
}

const numbers = z.record(z.string(), z.number());
const figures = z.object({ counters: numbers, gauges: numbers });

/**
 * How long to wait for a worker process's statistics before using its previous ones. This must be well below
 * two seconds, because another node may be waiting for the totals and gives up after that long.
 */
const TIMEOUT_MS = 1_000;
/**
 * How many worker processes that have disappeared still have their last counters stored individually. Beyond
 * that, the counters are merged into one total.
 *
 * Merging is put off because a worker may only be frozen. If it reported again after the merge, its events
 * would be counted twice.
 */
const ABSENT_MAX = 16;

const sum: Combine = (one, other) => one + other;

export function combined(parts: readonly Numbers[], combine = sum): Numbers {
  const all = new Map<string, number>();
  for (const [key, value] of parts.flatMap((part) => Object.entries(part))) {
    const before = all.get(key);
    all.set(key, before === undefined ? value : combine(before, value, key));
  }
  return Object.fromEntries(all);
}

export class WorkerTally {
  readonly #options: TallyOptions;
  readonly #inquiry: NodeQuery<boolean, ProcessStats>;
  /** The latest statistics of each worker, keyed by worker name, least recently updated first. */
  readonly #latest = new Map<string, ProcessStats>();
  #ofEnded: Numbers = {};

  constructor(options: TallyOptions) {
    const { links, name, read } = options;
    this.#options = options;
    this.#inquiry = new NodeQuery(links, { name, question: z.boolean(), answer: figures }, read);
  }

  /** Whether this process has, or has ever had, a worker process. */
  get isUsed(): boolean {
    return this.#latest.size > 0 || workersOf(this.#options.links).length > 0;
  }

  /** Returns the combined statistics of all workers, or `null` if this process has never had a worker. */
  async gather(withGauges = true): Promise<ProcessStats | null> {
    const { links, clock, combine } = this.#options;
    if (!this.isUsed) return null;
    const workers = workersOf(links);
    await new Promise<unknown>((resolve) => {
      const cancel = clock.after(TIMEOUT_MS, () => resolve(null));
      void Promise.all(workers.map((worker) => this.#ask(worker, withGauges)))
        .then(resolve)
        .finally(cancel);
    });
    this.#forgetEnded(workers);
    return {
      counters: combined([this.#ofEnded, ...[...this.#latest.values()].map(({ counters }) => counters)]),
      gauges: combined(
        workers.map((worker) => this.#latest.get(worker)?.gauges ?? {}),
        combine,
      ),
    };
  }

  /** Returns the statistics of the whole node by adding those of the workers to the main process's `own`. */
  async addTo(own: ProcessStats): Promise<ProcessStats> {
    const more = await this.gather();
    if (more === null) return own;
    return {
      counters: combined([own.counters, more.counters]),
      gauges: combined([own.gauges, more.gauges], this.#options.combine),
    };
  }

  async #ask(worker: string, withGauges: boolean): Promise<void> {
    const response = await this.#inquiry.at(worker, withGauges);
    if (response === null) return;
    const gauges = withGauges ? response.gauges : (this.#latest.get(worker)?.gauges ?? {});
    this.#latest.delete(worker);
    this.#latest.set(worker, { counters: response.counters, gauges });
  }

  #forgetEnded(workers: readonly string[]): void {
    const absent = [...this.#latest].filter(([worker]) => !workers.includes(worker));
    for (const [worker, { counters }] of absent.slice(0, -ABSENT_MAX)) {
      this.#ofEnded = combined([this.#ofEnded, counters]);
      this.#latest.delete(worker);
    }
  }
}
