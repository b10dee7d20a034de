/**
 * Keeps reads of stored messages from slowing down publishers and subscribers. While the publish rate is
 * high, history and time series requests queue up and read one page at a time, or several on an edge node.
 * That limits how much of each event loop turn they take.
 */
import type { ServerResponse } from "node:http";
import { invalid } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import { RequestQueue } from "../request-queue.ts";

/**
 * Reads of stored messages are queued while at least this many messages per second are being published, so
 * that they do not slow down publishers. Below this rate, they run immediately.
 */
const QUIET_RATE = 50;
const RATE_WINDOW_MS = 100;
/**
 * How long one history read may hold up the reads queued behind it. After that, the next one starts anyway,
 * because a slow read may only be waiting for another node or for the repair of a corrupt file.
 */
const TURN_MS_MAX = 100;
/**
 * How long a read of only a few stored messages waits behind other history reads, before it runs anyway. Web
 * pages make many such reads, and they must succeed even under heavy publish load.
 */
const SMALL_PAGE_WAIT_MS = 1_000;

export class HistoryReads {
  readonly #broker: Pick<NodeBroker, "head">;
  readonly #clock: Clock;
  readonly #turns: RequestQueue;
  #sample: { readonly head: number; readonly atMs: number; readonly rate: number } | null = null;

  constructor(broker: Pick<NodeBroker, "head">, clock: Clock, atOnce: number) {
    this.#broker = broker;
    this.#clock = clock;
    this.#turns = new RequestQueue(clock, atOnce, { pauseRatio: 0 });
  }

  /**
   * Runs one read of stored messages. While the publish rate is high, it first waits in a queue, so that live
   * traffic has priority.
   *
   * `limit` is the read's maximum message count. After too long a wait, a small read runs anyway and a large
   * one is rejected. Also rejects if the client has disconnected.
   */
  async run<Page>(
    user: string,
    response: ServerResponse,
    limit: number,
    read: () => Promise<Page>,
  ): Promise<Page> {
    assertClientConnected(response);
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

  /**
   * Returns the recent publish rate in messages per second. It is sampled on demand, so no timer is needed.
   */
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

/** Throws if the client has disconnected, in order to abort the work on its request. */
export function assertClientConnected(response: { readonly destroyed: boolean }): void {
  if (response.destroyed) throw invalid("the client left before the response");
}
