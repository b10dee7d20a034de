/**
 * Runs a store's jobs in a thread that lives only while it has work. Packing fills a heap with buffers, and in the heap of the clients
 * each full collection that follows would mark all of those too.
 */

import { Worker } from "node:worker_threads";
import type { Pace } from "../../common/disk.js";
import { asError, FatalError } from "../../common/errors.js";
import { nodeDisk } from "../../common/node-disk.js";
import { systemScheduler } from "../../common/scheduler.js";
import { type ChoreKind, type Chores, choresInLine, type Job, type Result } from "./chores.js";
import type { Failure, Order, Report } from "./chores-worker.js";

export interface ChoresThreadOptions {
  /** The text of chores-worker.ts as one script. */
  readonly program: string;
  readonly onDied: (error: Error) => void;
}

/** Files are checked and packed in series, which should share one thread. */
const IDLE_MS = 1_000;
/** A job that has ended so many threads runs in line, as it must where no thread can start. */
const ATTEMPTS = 3;
/** The default grows with the machine's memory. */
const YOUNG_GENERATION_MIB = 12;
const DIED = Symbol();

export class ChoresThread {
  readonly #options: ChoresThreadOptions;
  /** By the number of a job. `null` tells it that its thread has ended. */
  readonly #listeners = new Map<number, (report: Report | null) => void>();
  #worker: Worker | null = null;
  #idle: NodeJS.Timeout | undefined;
  #lastId = 0;

  constructor(options: ChoresThreadOptions) {
    this.#options = options;
  }

  readonly run: Chores = async <Kind extends ChoreKind>(
    kind: Kind,
    job: Job<Kind>,
    pace?: Pace,
  ): Promise<Result<Kind>> => {
    for (let attempt = 0; attempt < ATTEMPTS; attempt += 1) {
      const result = await this.#attempt({ id: ++this.#lastId, kind, job }, pace);
      if (result !== DIED) return result as Result<Kind>;
    }
    return choresInLine({ disk: nodeDisk, scheduler: systemScheduler })(kind, job, pace);
  };

  async #attempt(order: Order, pace: Pace | undefined): Promise<unknown> {
    const { id } = order;
    let worker: Worker;
    try {
      worker = this.#worker ??= this.#start();
    } catch (error) {
      this.#options.onDied(asError(error));
      return DIED;
    }
    clearTimeout(this.#idle);
    worker.ref();
    let givenUp: Error | undefined;
    try {
      for (let next = order; ; next = { id, goesOn: givenUp === undefined }) {
        const report = worker === this.#worker ? await this.#exchange(worker, next) : null;
        // Only now has the job closed its files.
        if (givenUp !== undefined) throw givenUp;
        if (report === null) return DIED;
        if ("result" in report) return report.result;
        if ("failure" in report) throw errorOf(report.failure);
        await pace?.(report.stepBytes).catch((error: unknown) => (givenUp = asError(error)));
      }
    } finally {
      this.#listeners.delete(id);
      if (this.#listeners.size === 0) this.#rest();
    }
  }

  #exchange(worker: Worker, order: Order): Promise<Report | null> {
    worker.postMessage(order);
    return new Promise((resolve) => this.#listeners.set(order.id, resolve));
  }

  #start(): Worker {
    // Without the process's options, so that modules preloaded for the node do not run here.
    const worker = new Worker(this.#options.program, {
      name: "chores",
      eval: true,
      execArgv: [],
      env: {},
      resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MIB },
    });
    let cause = new Error("the thread was ended");
    worker.on("message", (report: Report) => this.#listeners.get(report.id)?.(report));
    worker.on("error", (error) => (cause = asError(error)));
    // Until then it may still write to the files that a repetition opens.
    worker.on("exit", () => {
      if (worker !== this.#worker) return;
      this.#worker = null;
      this.#options.onDied(cause);
      for (const listener of this.#listeners.values()) listener(null);
    });
    return worker;
  }

  #rest(): void {
    this.#worker?.unref();
    clearTimeout(this.#idle);
    this.#idle = setTimeout(() => {
      void this.#worker?.terminate();
      this.#worker = null;
    }, IDLE_MS).unref();
  }
}

function errorOf({ isFatal, message, ...fields }: Failure): Error {
  return Object.assign(
    isFatal ? new FatalError(fields.code ?? "internal", message) : new Error(message),
    fields,
  );
}
