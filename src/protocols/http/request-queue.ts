/**
 * Limits the requests whose work is in the heap at one time. A request that waits holds little more than its connection.
 */

import type { ServerResponse } from "node:http";
import { setTimeout as wait } from "node:timers/promises";
import { FairQueue } from "../../../common/fair-queue.js";
import { systemScheduler } from "../../../common/scheduler.js";
import { JangadaError } from "../../base/errors.js";
import { limits } from "../../base/limits/limits.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import { isReading } from "./context.js";

/** A commit takes several turns of the event loop. So that each does not wait for a costly request, a pause follows such a one. */
const REST_SHARE = 0.25;
const REST_MS_MIN = 5;
const REST_MS_MAX = 100;

function restAfter(tookMs: number, share: number): Promise<void> {
  const restMs = Math.min(share * tookMs, REST_MS_MAX);
  return restMs < REST_MS_MIN ? systemScheduler.nextTurn("requests") : wait(restMs);
}

function tooBusy(): JangadaError {
  return new JangadaError(
    "overloaded",
    "too many costly requests of this kind wait at this node: send fewer at once, or try again later",
  );
}

interface QueueOptions {
  /** The pause after a request, as a share of its time. */
  readonly restShare?: number;
  /** For work that may take long, where one user must not have all turns at once. */
  readonly ofOneUser?: number;
}

export class RequestQueue {
  readonly #clock: Clock;
  readonly #queue: FairQueue;
  readonly #restShare: number;

  constructor(clock: Clock, atOnce: number, { restShare = REST_SHARE, ofOneUser }: QueueOptions = {}) {
    this.#clock = clock;
    this.#queue = new FairQueue(atOnce, ofOneUser);
    this.#restShare = restShare;
  }

  /** Rejects with `overloaded`, without calling `work`, if the client leaves or its turn does not come in time. */
  run<Result>(
    user: string,
    response: ServerResponse,
    work: () => Promise<Result>,
    // A change that its sender has given up must not be made long afterwards.
    waitMs: number = isReading(response.req.method) ? limits.httpTurnWaitMs : limits.submitPatienceMs,
  ): Promise<Result> {
    return new Promise((resolve, reject) => {
      let isWaiting = true;
      let endWait: Cancel | undefined;
      const withdraw = this.#queue.add(user, async () => {
        isWaiting = false;
        endWait?.();
        const startMs = this.#clock.monotonicMs();
        await (async () => work())().then(resolve, reject);
        if (this.#queue.waiting > 0) await restAfter(this.#clock.monotonicMs() - startMs, this.#restShare);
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
