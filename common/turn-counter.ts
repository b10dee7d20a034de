/** Counts the steps of a long loop, so that it gives other work a turn of the event loop before messages and heartbeats are late. */

export class TurnCounter {
  readonly #stepsPerTurn: number;
  #steps = 0;

  /** The default takes a few milliseconds when a step is a look at a topic, a block or a session. */
  constructor(stepsPerTurn = 2_000) {
    this.#stepsPerTurn = stepsPerTurn;
  }

  /** Adds steps, and tells whether the loop should yield now. */
  isDue(steps = 1): boolean {
    this.#steps += steps;
    if (this.#steps < this.#stepsPerTurn) return false;
    this.#steps = 0;
    return true;
  }
}

/** Tells a long task when to give other work a turn, and how. */
export interface Pacing {
  isDue(steps: number): boolean;
  /** May reject, to end the task. */
  pause(): Promise<void>;
}

export function pacingOf(stepsPerTurn: number, pause: () => Promise<void>): Pacing {
  const turns = new TurnCounter(stepsPerTurn);
  return { isDue: (steps) => turns.isDue(steps), pause };
}
