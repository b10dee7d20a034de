/**
 * Coordinates a worker's concurrent pull loops. A job whose lease has expired before may be what crashes
 * workers, so it runs in isolation while the other loops wait. If it crashes the worker again, no other job
 * loses an attempt.
 */
import { Condition } from "./condition.js";
import { pause } from "./retry.js";

/**
 * How long a job that must run in isolation waits for in-flight pulls. A pull that takes longer is
 * long-polling for new jobs, so it holds none that a crash could affect.
 */
const PULL_MS_MAX = 500;

/** Tracks the jobs of one pull, from their arrival until their acknowledgements are sent. */
export interface PullTurn {
  /** Whether these jobs must be released, because another loop has a job that runs in isolation. */
  readonly mustRelease: boolean;
  /** Resolves when the jobs may start, when `end` has been called, or when `signal` is aborted. */
  ready(signal?: AbortSignal): Promise<void>;
  end(): void;
}

export class PullCoordinator {
  readonly #turns = new Set<PullTurn>();
  readonly #pulls = new Set<Promise<unknown>>();
  readonly #changed = new Condition();
  #alone: PullTurn | undefined;

  /**
   * Waits until no job is running in isolation, and then calls `request` to pull jobs. Throws the error of
   * `request`, or the signal's reason on abort.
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
