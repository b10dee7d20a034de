/**
 * Runs the message store's maintenance tasks in a worker thread that exists only while it has work.
 *
 * Compression allocates many buffers, which triggers full garbage collections. In the main thread, each of
 * those collections would also have to mark the objects of all connected clients.
 */

import { Worker } from "node:worker_threads";
import type { Pace } from "../../common/disk.ts";
import { asError, FatalError } from "../../common/errors.ts";
import { checkMemory } from "../../common/memory-check.ts";
import { nodeDisk } from "../../common/node-disk.ts";
import { systemScheduler } from "../../common/scheduler.ts";
import {
  inlineMaintenanceRunner,
  type MaintenanceResult,
  type MaintenanceRunner,
  type MaintenanceTask,
  type MaintenanceTaskKind,
} from "./maintenance.ts";
import type { MaintenanceFailure, MaintenanceReport, MaintenanceRequest } from "./maintenance-worker.ts";

export interface MaintenanceThreadOptions {
  /** The source code that the thread runs: maintenance-worker.ts, bundled into one script. */
  readonly program: string;
  readonly onDied: (error: Error) => void;
}

/**
 * How long an idle thread is kept. Files are verified and compressed one after another, and those tasks
 * should reuse one thread.
 */
const IDLE_MS = 1_000;
/**
 * The number of times a task is tried in a worker thread. If the thread dies or fails to start each time, the
 * task runs in the calling thread instead.
 */
const ATTEMPTS = 3;
/** The size limit of the thread's young generation. V8's default would grow with the machine's memory. */
const YOUNG_GENERATION_MIB = 12;
/**
 * The free memory that a thread needs to start. It takes about 30 MiB, which a busy small node may not have. The task
 * then runs in the calling thread, in slices.
 */
const FREE_BYTES_MIN = 48 * 1024 * 1024;
const DIED = Symbol();

export class MaintenanceThread {
  readonly #options: MaintenanceThreadOptions;
  /**
   * The callbacks that wait for the worker thread's next message about a task (its progress, result or
   * error), by task id. They get `null` if the thread exits.
   */
  readonly #listeners = new Map<number, (report: MaintenanceReport | null) => void>();
  #worker: Worker | null = null;
  #idle: NodeJS.Timeout | undefined;
  #lastId = 0;

  constructor(options: MaintenanceThreadOptions) {
    this.#options = options;
  }

  readonly run: MaintenanceRunner = async <Kind extends MaintenanceTaskKind>(
    kind: Kind,
    job: MaintenanceTask<Kind>,
    pace?: Pace,
  ): Promise<MaintenanceResult<Kind>> => {
    for (let attempt = 0; attempt < ATTEMPTS; attempt += 1) {
      if (this.#worker === null && checkMemory() < FREE_BYTES_MIN) break;
      const result = await this.#attempt({ id: ++this.#lastId, kind, job }, pace);
      if (result !== DIED) return result as MaintenanceResult<Kind>;
    }
    return inlineMaintenanceRunner({ disk: nodeDisk, scheduler: systemScheduler })(kind, job, pace);
  };

  async #attempt(order: MaintenanceRequest, pace: Pace | undefined): Promise<unknown> {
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
    let cancellation: Error | undefined;
    try {
      for (let next = order; ; next = { id, goesOn: cancellation === undefined }) {
        const report = worker === this.#worker ? await this.#exchange(worker, next) : null;
        // Report a cancellation only after the thread has responded, because the task has closed its files by
        // then.
        if (cancellation !== undefined) throw cancellation;
        if (report === null) return DIED;
        if ("result" in report) return report.result;
        if ("failure" in report) throw errorOf(report.failure);
        await pace?.(report.stepBytes).catch((error: unknown) => (cancellation = asError(error)));
      }
    } finally {
      this.#listeners.delete(id);
      if (this.#listeners.size === 0) this.#scheduleIdleExit();
    }
  }

  #exchange(worker: Worker, order: MaintenanceRequest): Promise<MaintenanceReport | null> {
    worker.postMessage(order);
    return new Promise((resolve) => this.#listeners.set(order.id, resolve));
  }

  #start(): Worker {
    // Do not inherit the process's options, so that modules preloaded for the node do not run in this thread.
    const worker = new Worker(this.#options.program, {
      name: "maintenance",
      eval: true,
      execArgv: [],
      env: {},
      resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MIB },
    });
    let cause = new Error("the thread was ended");
    worker.on("message", (report: MaintenanceReport) => this.#listeners.get(report.id)?.(report));
    worker.on("error", (error) => (cause = asError(error)));
    // Retry tasks only after the thread has exited. Until then it may still write to the files that a retry
    // would open.
    worker.on("exit", () => {
      if (worker !== this.#worker) return;
      this.#worker = null;
      this.#options.onDied(cause);
      for (const listener of this.#listeners.values()) listener(null);
    });
    return worker;
  }

  #scheduleIdleExit(): void {
    this.#worker?.unref();
    clearTimeout(this.#idle);
    this.#idle = setTimeout(() => {
      void this.#worker?.terminate();
      this.#worker = null;
    }, IDLE_MS).unref();
  }
}

function errorOf({ isFatal, message, ...fields }: MaintenanceFailure): Error {
  return Object.assign(
    isFatal ? new FatalError(fields.code ?? "internal", message) : new Error(message),
    fields,
  );
}
