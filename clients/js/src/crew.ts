/**
 * The loops of one worker. A job whose lease has run out before may be the one that crashes workers, so they let it run
 * alone: a further crash then costs no other job an attempt.
 */
import { Condition } from "./condition.js";
import { pause } from "./retry.js";

/** A pull that takes longer is waiting for a new job, and so has none that a crash could take with it. */
const PULL_MS_MAX = 500;

/** The jobs of one pull, from their arrival until their answers are sent. */
export interface Turn {
  /** Another loop has a job that runs alone, so these must be given back. */
  readonly isUnwelcome: boolean;
  /** Resolves when the jobs may begin, when the turn has ended, or when `signal` is aborted. */
  ready(signal?: AbortSignal): Promise<void>;
  end(): void;
}

export class Crew {
  readonly #turns = new Set<Turn>();
  readonly #pulls = new Set<Promise<unknown>>();
  readonly #changed = new Condition();
  #alone: Turn | undefined;

  /** Pulls once no job runs alone. Throws what `request` throws, or the signal's reason. */
  async pull(request: () => Promise<unknown>, signal?: AbortSignal): Promise<unknown> {
    await this.#until(() => this.#alone === undefined, signal);
    if (signal?.aborted === true) throw signal.reason;
    const pull = request();
    this.#pulls.add(pull);
    return await pull.finally(() => this.#pulls.delete(pull));
  }

  begin(isAlone: boolean): Turn {
    const turn: Turn = {
      isUnwelcome: this.#alone !== undefined,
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
