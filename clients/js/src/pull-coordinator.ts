/**
 * Makes a worker's concurrent `consume` loops wait while one of them runs a suspect job. A job is suspect if
 * an earlier attempt let its lease expire, because it may have crashed that worker. If it crashes this worker
 * too, no other job uses up an attempt.
 */
import { Condition } from "./condition.js";
import { pause } from "./retry.js";

/**
 * Before a job suspected of crashing workers runs alone, it waits this long for the worker's other requests
 * for jobs to return. A slower request is just long-polling, so it holds no jobs that a crash could affect.
 */
const PULL_MS_MAX = 500;

/**
 * Represents the jobs that a worker fetched in one request, until their acknowledgements are sent. It tells
 * the worker when they may run, because a job suspected of crashing workers must run alone.
 */
export interface PullTurn {
  /**
   * Whether the jobs just fetched must be returned to the queue unprocessed. This happens while the worker is
   * reserved for one job that is suspected of causing crashes.
   */
  readonly mustRelease: boolean;
  /**
   * Waits until the fetched jobs may start. Only a job suspected of crashing workers has to wait, for the
   * worker's other jobs to finish. Calling `end` or aborting `signal` also ends the wait.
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
   * Fetches jobs by calling `request`. If the worker is running a job suspected of causing crashes, waits for
   * that job to finish first. Throws the error of `request`, or the signal's reason on abort.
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
