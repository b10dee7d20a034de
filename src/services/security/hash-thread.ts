/**
 * A dedicated thread for slow password hashes, which runs only while there is work. This keeps Node's thread
 * pool free for the Raft log.
 */
import { Worker } from "node:worker_threads";
import { asError } from "../../../common/errors.ts";
import { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import { JangadaError } from "../../base/errors.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import { threadProgram } from "../../base/runtime/package.ts";
import type { HashJob } from "./hash-worker.ts";

interface Caller {
  resolve(digest: Uint8Array): void;
  reject(error: Error): void;
}

export class HashThread {
  readonly #program = threadProgram("hash");
  readonly #clock: Clock;
  readonly #log: RateLimitedLog;
  readonly #callers: Caller[] = [];
  #worker: Worker | null = null;
  #cancelIdle: Cancel | null = null;
  #isClosed = false;

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#log = new RateLimitedLog(logger, clock);
  }

  /**
   * Computes a password digest on the hashing thread. Rejects with `not_ready` if the thread fails, in which
   * case the next job starts a new thread.
   */
  digest(job: HashJob): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      this.#callers.push({ resolve, reject });
      this.#cancelIdle?.();
      if (this.#isClosed) return this.#end();
      try {
        this.#worker ??= this.#start();
        this.#worker.postMessage(job);
      } catch (error) {
        this.#fail(error);
      }
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#end();
  }

  #start(): Worker {
    // Do not inherit the process's options, so that modules preloaded for the node do not also run in this
    // thread.
    const worker = new Worker(this.#program, { eval: true, execArgv: [], env: {} });
    worker.on("message", (digest: Uint8Array) => {
      if (worker !== this.#worker) return;
      this.#callers.shift()?.resolve(digest);
      if (this.#callers.length === 0)
        this.#cancelIdle = this.#clock.after(authenticationLimits.hashThreadIdleMs, () => this.#end());
    });
    worker.on("error", (error) => {
      if (worker === this.#worker) this.#fail(error);
    });
    return worker;
  }

  #fail(error: unknown): void {
    this.#log.warn("thread", { reason: asError(error).message }, "the thread that hashes passwords failed");
    this.#end();
  }

  #end(): void {
    this.#cancelIdle?.();
    void this.#worker?.terminate();
    this.#worker = null;
    for (const { reject } of this.#callers.splice(0)) {
      reject(
        new JangadaError("not_ready", "the node cannot check passwords now; try again", {
          retryAfterSeconds: 1,
        }),
      );
    }
  }
}
