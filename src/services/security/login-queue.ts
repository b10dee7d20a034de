/** Work for clients that are not known yet. Sources take turns, so a flood from one address barely delays the others. */
import { FairQueue } from "../../../common/fair-queue.js";
import { JangadaError } from "../../base/errors.js";
import { loginLimits } from "../../base/limits/limits.js";

/** An estimate of a job's closures, promises and timer. */
const JOB_BYTES = 3 * 1_024;

export function tooManyLogins(): JangadaError {
  return new JangadaError("overloaded", "too many logins are waiting to be checked; try again", {
    retryAfterSeconds: 5,
  });
}

export class LoginQueue {
  readonly #queue: FairQueue;
  /** The memory of each source's waiting jobs. */
  readonly #bytes = new Map<string, number>();
  #freeBytes = loginLimits.waitingBytesMax;

  /** See `FairQueue`. */
  constructor(costMax: number, sourceCostMax?: number) {
    this.#queue = new FairQueue(costMax, sourceCostMax);
  }

  /** `heldBytes` is the memory that `task` holds while it waits. Throws `overloaded`. */
  run<Result>(source: string, cost: number, heldBytes: number, task: () => Promise<Result>): Promise<Result> {
    const bytes = JOB_BYTES + heldBytes;
    // A source holds no more than is still free, which leaves room for the next source.
    if ((this.#bytes.get(source) ?? 0) + bytes > this.#freeBytes) throw tooManyLogins();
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
