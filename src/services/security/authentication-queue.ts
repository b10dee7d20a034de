/**
 * Queues expensive authentication work for unauthenticated clients. Source addresses are served round robin,
 * so a flood from one address barely delays the others.
 */
import { FairQueue } from "../../../common/fair-queue.ts";
import { JangadaError } from "../../base/errors.ts";
import { givenBounds } from "../../base/runtime/given-memory.ts";

/** The estimated memory used by a queued job's closures, promises and timer. */
const JOB_BYTES = 3 * 1_024;

export function tooManyAuthentications(): JangadaError {
  return new JangadaError("overloaded", "too many clients are waiting for authentication; try again", {
    retryAfterSeconds: 5,
  });
}

export class AuthenticationQueue {
  readonly #queue: FairQueue;
  /** The memory held by waiting jobs, keyed by source address. */
  readonly #bytes = new Map<string, number>();
  #freeBytes = givenBounds().waitingAuthenticationBytes;

  /**
   * Limits how much authentication work runs at once. Each task has a cost, such as its estimated hashing
   * time. `costMax` is the maximum total cost of all running tasks. `sourceCostMax` is the same limit for the
   * tasks from one client address.
   */
  constructor(costMax: number, sourceCostMax?: number) {
    this.#queue = new FairQueue(costMax, sourceCostMax);
  }

  /**
   * Queues an authentication `task` for the client address `source`. `cost`, such as the estimated hashing
   * time, counts against the limit on work that runs at once. `heldBytes` is the memory that the task uses
   * while queued. Throws `overloaded` if this address's tasks use too much memory.
   */
  run<Result>(source: string, cost: number, heldBytes: number, task: () => Promise<Result>): Promise<Result> {
    const bytes = JOB_BYTES + heldBytes;
    // The waiting tasks of one client address may use no more memory than is still free, so that some is left
    // for other addresses.
    if ((this.#bytes.get(source) ?? 0) + bytes > this.#freeBytes) throw tooManyAuthentications();
    this.#count(source, bytes);
    const start = (): Promise<Result> => {
      this.#count(source, -bytes);
      return task();
    };
    return this.#queue.run(source, start, cost);
  }

  #count(source: string, bytes: number): void {
    this.#freeBytes -= bytes;
    const held = (this.#bytes.get(source) ?? 0) + bytes;
    if (held === 0) this.#bytes.delete(source);
    else this.#bytes.set(source, held);
  }
}
