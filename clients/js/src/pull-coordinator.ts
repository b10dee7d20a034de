/**
 * Lets a worker run one job alone, by pausing its other `consume` loops.
 *
 * This is done for a job whose lease expired in an earlier attempt, which suggests that it crashed its
 * worker. If it crashes this worker too, no other jobs fail with it and lose one of their limited attempts.
 */
import { Condition } from "./condition.js";
import { pause } from "./retry.js";

/**
 * Before a worker runs a job alone, it waits this long for its outstanding requests for other jobs, so that
 * it can hand those jobs back. A request that takes longer is assumed to be a long poll that has found no
 * jobs.
 */
const PULL_MS_MAX = 500;

/**
 * Controls when a batch of jobs that a worker has just fetched may run. Normally it runs at once. The
 * exception is when the worker has a job that may have crashed a worker before, because such a job must run
 * alone.
 */
export interface PullTurn {
  /**
   * Whether the worker must return the jobs that it just fetched to the queue, without running them. This is
   * the case while it has another job that must run alone, because that job may crash the worker.
   */
  readonly mustRelease: boolean;
  /**
   * Resolves when the jobs that the worker just fetched may start, which is normally at once. A job that may
   * crash the worker must run alone, so it waits for the worker's other jobs to finish. Calling `end` or
   * aborting `signal` also ends the wait.
   */
  ready(signal?: AbortSignal): Promise<void>;
  end(): void;
}

export class PullCoordinator {
  readonly #turns = new Set<PullTurn>();
  readonly #pulls = new Set<Promise<unknown>>();
  readonly #changed = new Condition();
  #alone: PullTurn | undefined;

  /**
   * Fetches more jobs for a worker by calling `request`. If the worker has a job that must run alone, waits
   * for that job to finish first. Throws the error of `request`, or the signal's reason on abort.
   */
  async pull(request: () => Promise<unknown>, signal?: AbortSignal): Promise<unknown> {
    await this.#until(() => this.#alone === undefined, signal);
    if (signal?.aborted === true) throw signal.reason;
    const pull = request();
    this.#pulls.add(pull);
    return await pull.finally(() => this.#pulls.delete(pull));
  }

  begin(isAlone: boolean): PullTurn {
    const turn: PullTurn = {
      mustRelease: this.#alone !== undefined,
      ready: async (signal) => {
        if (this.#alone !== turn) return;
        if (this.#pulls.size > 0) await pause(PULL_MS_MAX, signal);
        await this.#until(() => this.#alone !== turn || this.#turns.size === 1, signal);
      },
      end: () => {
        this.#turns.delete(turn);
        if (this.#alone === turn) this.#alone = undefined;
        this.#changed.notify();
      },
    };
    this.#turns.add(turn);
    if (isAlone) this.#alone ??= turn;
    return turn;
  }

  async #until(isMet: () => boolean, signal: AbortSignal = new AbortController().signal): Promise<void> {
    while (!isMet() && !signal.aborted) await this.#changed.wait(signal);
  }
}
