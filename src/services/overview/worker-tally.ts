/** Adds up the figures of a node's workers. A node without workers asks nothing. */
import * as z from "zod";
import type { Clock } from "../../base/runtime/clock.js";
import { Inquiry, type NodeLinks, workersOf } from "./inquiry.js";

export type Numbers = Readonly<Record<string, number>>;

export interface Figures {
  /** Totals since the start. Those of a worker that has ended go on counting, so that the node's never fall. */
  readonly counters: Numbers;
  /** Present values, which end with their worker. */
  readonly gauges: Numbers;
}

/** Makes one value of the values that two processes have for `key`. */
export type Combine = (one: number, other: number, key: string) => number;

export interface TallyOptions {
  readonly links: NodeLinks;
  readonly clock: Clock;
  /** The name of the question. */
  readonly name: string;
  /** A worker's own figures. Without `withGauges`, the gauges are not used. */
  readonly read: (withGauges: boolean) => Promise<Figures>;
  /** For gauges; they are summed when it is left out. */
  readonly combine?: Combine;
}

const numbers = z.record(z.string(), z.number());
const figures = z.object({ counters: numbers, gauges: numbers });

/** After this long, a worker's previous figures are used. The node itself may have been asked, and has two seconds. */
const PATIENCE_MS = 1_000;
/** A worker that was only frozen comes back with its totals, so the latest ones that went are still known by name. */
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
  readonly #inquiry: Inquiry<boolean, Figures>;
  /** By worker, the oldest answer first. */
  readonly #latest = new Map<string, Figures>();
  #ofEnded: Numbers = {};

  constructor(options: TallyOptions) {
    const { links, name, read } = options;
    this.#options = options;
    this.#inquiry = new Inquiry(links, { name, question: z.boolean(), answer: figures }, read);
  }

  /** Whether this process has or had a worker. */
  get isUsed(): boolean {
    return this.#latest.size > 0 || workersOf(this.#options.links).length > 0;
  }

  /** The figures of all workers together; `null` unless `isUsed`. */
  async gather(withGauges = true): Promise<Figures | null> {
    const { links, clock, combine } = this.#options;
    if (!this.isUsed) return null;
    const workers = workersOf(links);
    await new Promise<unknown>((resolve) => {
      const cancel = clock.after(PATIENCE_MS, () => resolve(null));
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

  /** The figures of the whole node, given those of its own process. */
  async addTo(own: Figures): Promise<Figures> {
    const more = await this.gather();
    if (more === null) return own;
    return {
      counters: combined([own.counters, more.counters]),
      gauges: combined([own.gauges, more.gauges], this.#options.combine),
    };
  }

  async #ask(worker: string, withGauges: boolean): Promise<void> {
    const answer = await this.#inquiry.at(worker, withGauges);
    if (answer === null) return;
    const gauges = withGauges ? answer.gauges : (this.#latest.get(worker)?.gauges ?? {});
    this.#latest.delete(worker);
    this.#latest.set(worker, { counters: answer.counters, gauges });
  }

  #forgetEnded(workers: readonly string[]): void {
    const absent = [...this.#latest].filter(([worker]) => !workers.includes(worker));
    for (const [worker, { counters }] of absent.slice(0, -ABSENT_MAX)) {
      this.#ofEnded = combined([this.#ofEnded, counters]);
      this.#latest.delete(worker);
    }
  }
}
