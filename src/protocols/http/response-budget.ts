/**
 * Reserves memory for large responses that are being built, or that clients have not yet read (transfer-queue.ts). A
 * response counts as stalled if it stays unread, because Node does not report how much of it has been sent.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import { setImmediate } from "node:timers/promises";
import { FairQueue } from "../../../common/fair-queue.ts";
import { JangadaError } from "../../base/errors.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import { SMALL_TRANSFER_BYTES, STALLED_MS, Transfer, type TransferQueue } from "../transfer-queue.ts";

/** The size up to which a page of messages is read without a reservation, and the number of such reads at once. */
const SMALL_PAGE_BYTES = 256 * 1024;
const SMALL_PAGES_MAX = 2;

/** Reports that a response needs its reservation after all. */
export class NotSmall extends Error {}

interface Parts {
  readonly clock: Clock;
  readonly transfers: TransferQueue;
  userOf(request: IncomingMessage): string;
}

function budgetExceeded(): JangadaError {
  return new JangadaError(
    "overloaded",
    "the node's memory for large responses and uploads is in use: ask for less, or try again later",
  );
}

export class ResponseBudget {
  readonly #parts: Parts;
  readonly #smallPages = new FairQueue(SMALL_PAGES_MAX);
  /** The estimated size of each response that `make` has built. */
  readonly #estimates = new WeakMap<ServerResponse, number>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /**
   * Calls `make` to build a response, and keeps its estimated size, `bytes`, reserved until `make` finishes.
   * A client's disconnect does not release it earlier. Afterwards, call `count` with the actual size. Rejects
   * with `overloaded` if the memory does not become available in time.
   *
   * If `bytes` is only an upper bound, give `makeSmall`. It is tried instead of waiting, so that a small response does
   * not queue behind large transfers. It reads about `bytesMax`, and throws `NotSmall` if that is not enough.
   */
  async make<T>(
    response: ServerResponse,
    bytes: number,
    make: () => Promise<T>,
    makeSmall?: (bytesMax: number) => Promise<T>,
  ): Promise<T> {
    if (bytes <= SMALL_TRANSFER_BYTES) return make();
    if (makeSmall !== undefined && !this.#parts.transfers.isFreeFor("response", bytes)) {
      try {
        return await this.#smallPages.run(this.#parts.userOf(response.req), async () => {
          // Pages from memory would otherwise all be built in one turn of the event loop.
          await setImmediate();
          return makeSmall(SMALL_PAGE_BYTES);
        });
      } catch (error) {
        if (!(error instanceof NotSmall)) throw error;
      }
    }
    const transfer = await this.#reserve(response, bytes);
    this.#estimates.set(response, bytes);
    try {
      return await make();
    } finally {
      this.#parts.transfers.release(transfer);
    }
  }

  /** Reserves `bytes` for a response until it closes. Throws `overloaded` if they do not fit. */
  count(response: ServerResponse, bytes: number): void {
    // Skip a destroyed response too, because it would never emit the `close` event that releases its bytes.
    if (bytes <= SMALL_TRANSFER_BYTES || response.destroyed) return;
    const { transfers, userOf } = this.#parts;
    const owner = { start: () => undefined, drop: () => response.socket?.destroy() };
    const transfer = new Transfer("response", userOf(response.req), owner);
    if (bytes <= (this.#estimates.get(response) ?? 0)) transfers.resize(transfer, bytes);
    else if (!transfers.reserveNow(transfer, bytes)) throw budgetExceeded();
    transfers.progressed(transfer, 0);
    response.once("close", () => transfers.release(transfer));
  }

  /**
   * Resolves once `bytes` are reserved. A request waits no longer than a response may stay unread. If a client sends
   * many requests and reads nothing, they have thus failed when its responses are dropped, and cannot replace them.
   */
  #reserve(response: ServerResponse, bytes: number): Promise<Transfer> {
    const { clock, transfers, userOf } = this.#parts;
    return new Promise((resolve, reject) => {
      const stopWaiting = (): void => {
        cancel();
        response.off("close", drop);
      };
      const start = (): void => {
        stopWaiting();
        resolve(transfer);
      };
      const drop = (): void => {
        stopWaiting();
        transfers.release(transfer);
        reject(budgetExceeded());
      };
      const transfer = new Transfer("response", userOf(response.req), { start, drop });
      const cancel = clock.after(STALLED_MS, drop);
      response.once("close", drop);
      if (transfers.reserve(transfer, bytes)) start();
    });
  }
}
