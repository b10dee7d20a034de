/** Lists and cancels pending delayed messages and schedules. */

import { checkOptions } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import { CANCELLABLE, type Cancellable, paged, type Send } from "../requests/managing.ts";
import type * as Wire from "../wire.ts";

/** A pending delayed message or schedule. For a schedule, `due` is the time of the next occurrence. */
export interface WaitingMessage extends Wire.DelayedMessage {}

export interface DelayedSelection extends Cancellable {
  /** Selects only the messages published by this user. Use `@anonymous` for unauthenticated publishers. */
  readonly user?: string | undefined;
}

export interface ClearedMessages extends Wire.ClearedDelayed {}

/**
 * The response timeout for `clear`. It is long because the node may have a million messages to cancel in
 * small batches.
 */
const CLEAR_MS_MAX = 600_000;

export class DelayedMessages {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /**
   * Yields the user's pending delayed messages and schedules, earliest due first. An administrator gets those of
   * all users.
   */
  list(filter?: string, { user, signal }: DelayedSelection = {}): AsyncGenerator<WaitingMessage, void, void> {
    const request = { path: "delayed", query: { topic: filter, user }, signal };
    return paged<WaitingMessage>(this.#send, request, "delayed", { topic: "string", due: "number" });
  }

  /**
   * Cancels the user's delayed messages and schedules on all matching topics, or those of all users for an
   * administrator. With `preview`, only counts them. To cancel a single message, use `cancelDelayed`.
   */
  async clear(
    filter: string,
    options: DelayedSelection & { readonly preview?: boolean | undefined } = {},
  ): Promise<ClearedMessages> {
    checkOptions(
      "delayed.clear",
      options,
      { ...CANCELLABLE, user: "text", preview: "true or false" },
      "takes many",
    );
    const { user, preview, signal } = options;
    const request = { path: "delayed/all", query: { topic: filter, user, preview }, signal };
    const response = await this.#send({ method: "DELETE", ...request, responseMsMax: CLEAR_MS_MAX });
    return shaped<ClearedMessages>(response, { messages: "number", bytes: "number" });
  }
}
