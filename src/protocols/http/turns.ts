/**
 * Limits the requests whose work is in the heap at one time. A request that waits holds little more than its connection. Users
 * alternate, so a flood from one of them delays another by a single turn.
 */
import type { ServerResponse } from "node:http";
import { setImmediate as nextTurn, setTimeout as wait } from "node:timers/promises";
import { JangadaError } from "../../errors.js";
import { limits } from "../../limits/limits.js";
import type { Clock } from "../../runtime/clock.js";
import { isReading } from "./context.js";

/** A commit takes several turns of the event loop. So that each does not wait for a costly request, a pause follows such a one. */
const REST_SHARE = 0.25;
const REST_MS_MIN = 5;
const REST_MS_MAX = 100;

function restAfter(tookMs: number, share: number): Promise<void> {
  const restMs = Math.min(share * tookMs, REST_MS_MAX);
  return restMs < REST_MS_MIN ? nextTurn() : wait(restMs);
}

function tooBusy(): JangadaError {
  return new JangadaError(
    "overloaded",
    "too many costly requests of this kind wait at this node: send fewer at once, or try again later",
  );
}

interface TurnOptions {
  /** The pause after a request, as a share of its time. */
  readonly restShare?: number;
  /** For work that may take long, where one user must not have all turns at once. */
  readonly ofOneUser?: number;
}

export class Turns {
  readonly #restShare: number;
  readonly #ofOneUser: number;
  /** The number of turns that each user has now. */
  readonly #taken = new Map<string, number>();
  readonly #clock: Clock;
  /** By user, in the order of their next turns. */
  readonly #waiting = new Map<string, Set<() => void>>();
  #free: number;

  constructor(
    clock: Clock,
    atOnce: number,
    { restShare = REST_SHARE, ofOneUser = atOnce }: TurnOptions = {},
  ) {
    this.#restShare = restShare;
    this.#ofOneUser = ofOneUser;
    this.#clock = clock;
    this.#free = atOnce;
  }

  /** Rejects with `overloaded`, without calling `work`, if the client leaves or its turn does not come in time. */
  async run<Result>(
    user: string,
    response: ServerResponse,
    work: () => Promise<Result>,
    // A change that its sender has given up must not be made long afterwards.
    waitMs: number = isReading(response.req.method) ? limits.httpTurnWaitMs : limits.submitPatienceMs,
  ): Promise<Result> {
    if (this.#mayEnter(user)) this.#count(user, 1);
    else await this.#turn(user, response, waitMs);
    const startMs = this.#clock.monotonicMs();
    try {
      return await work();
    } finally {
      if (this.#waiting.size === 0) this.#count(user, -1);
      else
        void restAfter(this.#clock.monotonicMs() - startMs, this.#restShare).then(() => this.#handOn(user));
    }
  }

  #turn(user: string, response: ServerResponse, waitMs: number): Promise<void> {
    if (response.destroyed) throw tooBusy();
    const line = this.#waiting.get(user) ?? new Set();
    this.#waiting.set(user, line);
    return new Promise((resolve, reject) => {
      const leave = (): void => {
        line.delete(enter);
        if (line.size === 0) this.#waiting.delete(user);
        cancel();
        response.off("close", giveUp);
      };
      const enter = (): void => {
        leave();
        resolve();
      };
      const giveUp = (): void => {
        leave();
        reject(tooBusy());
      };
      const cancel = this.#clock.after(waitMs, giveUp);
      response.once("close", giveUp);
      line.add(enter);
    });
  }

  #mayEnter(user: string): boolean {
    return this.#free > 0 && (this.#taken.get(user) ?? 0) < this.#ofOneUser;
  }

  #count(user: string, change: 1 | -1): void {
    const taken = (this.#taken.get(user) ?? 0) + change;
    if (taken === 0) this.#taken.delete(user);
    else this.#taken.set(user, taken);
    this.#free -= change;
  }

  #handOn(from: string): void {
    this.#count(from, -1);
    for (const [user, line] of this.#waiting) {
      if (!this.#mayEnter(user)) continue;
      this.#count(user, 1);
      this.#waiting.delete(user);
      this.#waiting.set(user, line);
      const [enter] = line;
      enter?.();
      return;
    }
  }
}
