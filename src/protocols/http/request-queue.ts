/**
 * Limits how many memory-intensive requests run concurrently. A queued request uses little memory beyond its
 * connection.
 */

import type { ServerResponse } from "node:http";
import { setTimeout as wait } from "node:timers/promises";
import { FairQueue } from "../../../common/fair-queue.ts";
import { systemScheduler } from "../../../common/scheduler.ts";
import { JangadaError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import { isReading } from "./context.ts";

/**
 * The default pause between two expensive requests, as a fraction of the time that the first one took. The
 * pause leaves the event loop free for Raft. A commit needs several event loop turns, and would be very slow
 * if an expensive request ran in each of them.
 */
const PAUSE_RATIO = 0.25;
const PAUSE_MS_MIN = 5;
const PAUSE_MS_MAX = 100;

function pauseAfter(tookMs: number, ratio: number): Promise<void> {
  const pauseMs = Math.min(ratio * tookMs, PAUSE_MS_MAX);
  return pauseMs < PAUSE_MS_MIN ? systemScheduler.nextTurn("requests") : wait(pauseMs);
}

function tooBusy(): JangadaError {
  return new JangadaError(
    "overloaded",
    "too many costly requests of this kind wait at this node: send fewer at once, or try again later",
  );
}

interface QueueOptions {
  /**
   * How long to pause after a request before starting the next queued one, as a fraction of the time that the
   * request took. The pause leaves the event loop free for other work, such as Raft.
   */
  readonly pauseRatio?: number;
  /**
   * The maximum number of concurrent requests per user. Set it for long-running work, so that one user cannot
   * occupy every slot.
   */
  readonly ofOneUser?: number;
}

export class RequestQueue {
  readonly #clock: Clock;
  readonly #queue: FairQueue;
  readonly #pauseRatio: number;

  constructor(clock: Clock, atOnce: number, { pauseRatio = PAUSE_RATIO, ofOneUser }: QueueOptions = {}) {
    this.#clock = clock;
    this.#queue = new FairQueue(atOnce, ofOneUser);
    this.#pauseRatio = pauseRatio;
  }

  /**
   * Queues `work` and returns its result. Rejects with `overloaded`, without running it, if the client
   * disconnects or `waitMs` passes first.
   */
  run<Result>(
    user: string,
    response: ServerResponse,
    work: () => Promise<Result>,
    // A write request may wait in the queue only as long as the timeout for committing a command. Otherwise
    // its change could be made long after the client has given up.
    waitMs: number = isReading(response.req.method) ? limits.httpTurnWaitMs : limits.submitTimeoutMs,
  ): Promise<Result> {
    return new Promise((resolve, reject) => {
      let isWaiting = true;
      let endWait: Cancel | undefined;
      const withdraw = this.#queue.add(user, async () => {
        isWaiting = false;
        endWait?.();
        const startMs = this.#clock.monotonicMs();
        await (async () => work())().then(resolve, reject);
        if (this.#queue.waiting > 0) await pauseAfter(this.#clock.monotonicMs() - startMs, this.#pauseRatio);
      });
      if (!isWaiting) return;
      const giveUp = (): void => {
        withdraw();
        endWait?.();
        reject(tooBusy());
      };
      if (response.destroyed) return giveUp();
      const cancel = this.#clock.after(waitMs, giveUp);
      response.once("close", giveUp);
      endWait = () => {
        cancel();
        response.off("close", giveUp);
      };
    });
  }
}
