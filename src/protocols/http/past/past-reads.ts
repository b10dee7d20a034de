/**
 * Makes the readers of history and series yield to live traffic. While many messages are published, one page is read at a
 * time, so a turn of the event loop has a step of one reader and not of all.
 */
import type { ServerResponse } from "node:http";
import { invalid } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import type { Clock } from "../../../base/runtime/clock.js";
import type { Broker } from "../../../replica/broker.js";
import { RequestQueue } from "../request-queue.js";

/** Messages a second. Below this, readers take no turns. */
const QUIET_RATE = 50;
const RATE_WINDOW_MS = 100;
/** A page that takes longer may wait for a repair or for a member, and must not hold up all the others. */
const TURN_MS_MAX = 100;
/** A crowd of web pages that each ask for a few messages must be served during a flood too. */
const SMALL_PAGE_WAIT_MS = 1_000;

export class PastReads {
  readonly #broker: Pick<Broker, "head">;
  readonly #clock: Clock;
  readonly #turns: RequestQueue;
  #sample: { readonly head: number; readonly atMs: number; readonly rate: number } | null = null;

  constructor(broker: Pick<Broker, "head">, clock: Clock, atOnce: number) {
    this.#broker = broker;
    this.#clock = clock;
    this.#turns = new RequestQueue(clock, atOnce, { restShare: 0 });
  }

  /** `limit` is the most messages that `read` asks for. Rejects if the client has left, or a large page gets no turn in time. */
  async run<Page>(
    user: string,
    response: ServerResponse,
    limit: number,
    read: () => Promise<Page>,
  ): Promise<Page> {
    assertWanted(response);
    if (this.#rate() < QUIET_RATE) return read();
    return new Promise((resolve, reject) => {
      const turn = (): Promise<void> => this.#atMost(TURN_MS_MAX, read().then(resolve, reject));
      const isSmall = limit <= limits.historyLimitDefault;
      this.#turns
        .run(user, response, turn, isSmall ? SMALL_PAGE_WAIT_MS : limits.httpTurnWaitMs)
        .catch((error: unknown) => (isSmall && !response.destroyed ? resolve(read()) : reject(error)));
    });
  }

  #atMost(ms: number, work: Promise<void>): Promise<void> {
    return new Promise((resolve) => void work.then(this.#clock.after(ms, resolve)).then(resolve));
  }

  /** Only readers take samples, so a node without them runs no timer for this. */
  #rate(): number {
    const head = this.#broker.head;
    const atMs = this.#clock.monotonicMs();
    this.#sample ??= { head, atMs, rate: 0 };
    const spanMs = atMs - this.#sample.atMs;
    if (spanMs >= RATE_WINDOW_MS)
      this.#sample = { head, atMs, rate: (1_000 * Math.max(0, head - this.#sample.head)) / spanMs };
    return this.#sample.rate;
  }
}

/** Ends the work for a client that has left. */
export function assertWanted(response: { readonly destroyed: boolean }): void {
  if (response.destroyed) throw invalid("the client left before the answer");
}
