/**
 * Lets a worker run one job alone, by pausing its other `consume` loops.
 *
 * This is done for a job whose lease expired in an earlier attempt, which suggests that it crashed its
 * worker. Another crash would also fail every job running beside it, and each job has only a limited number
 * of attempts.
 */
import { Condition } from "../base/condition.ts";
import { pause } from "../base/retry.ts";

/**
 * How long a worker waits for its pending job fetches before it starts a job that may crash it. Jobs that
 * arrive in this time are returned to the queue, so that a crash does not fail them too. A fetch that takes
 * longer is assumed to be a long poll on an empty queue.
 */
const PULL_MS_MAX = 500;

/**
 * Tells a worker when it may start a batch of jobs that it has just fetched, which is normally at once. The
 * exception involves a job that is suspected of crashing workers. No other job may run at the same time as
 * that one, because a crash would fail both.
 */
export interface PullTurn {
  /**
   * Whether the worker must return the jobs that it just fetched to the queue, without running them. This is
   * true if it already has a job that is suspected of crashing workers. A crash would fail the new jobs too.
   */
  readonly mustRelease: boolean;
  /**
   * Resolves when the jobs that the worker just fetched may start, which is normally at once. A job that is
   * suspected of crashing workers first waits for the worker's other jobs to finish, so that a crash cannot
   * fail them too. Calling `end` or aborting `signal` cuts the wait short.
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
   * Fetches more jobs for a worker by calling `request`. If the worker has a job that is suspected of
   * crashing workers, first waits for it to finish, so that a crash cannot fail the new jobs too. Throws the
   * error of `request`, or the signal's reason on abort.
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
