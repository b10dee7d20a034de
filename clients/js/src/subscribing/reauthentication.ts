/**
 * Restarts a client's subscriptions when the application has a new token or ticket. A connection keeps the
 * permissions with which it was opened, so only a new one can gain or lose a topic.
 */
import type { Connection } from "../streams/follow.ts";
import { type Cursor, isLast, RETAINED_PENDING, type StreamItem } from "../streams/stream-item.ts";
import type { SubscribeOptions } from "./subscribing.ts";

type Items = AsyncGenerator<StreamItem, void, void>;

export class Reauthentication {
  readonly #listeners = new Set<() => void>();

  /** Closes the connections of all running subscriptions, which then open new ones. */
  restartAll(): void {
    for (const restart of [...this.#listeners]) restart();
  }

  /** Calls `restart` at each `restartAll`, until the returned function is called. */
  onRestart(restart: () => void): () => void {
    this.#listeners.add(restart);
    return () => this.#listeners.delete(restart);
  }

  /**
   * Yields the items of a subscription, and opens it again after its last item when its credentials `mayChange` and
   * `restartAll` is called. With `retained`, that sends the retained messages again. So such a subscription is also
   * opened again whenever it may lack one: after a gap, and when a connection may read other topics than the last.
   */
  async *resuming(
    options: SubscribeOptions,
    mayChange: boolean,
    open: (options: SubscribeOptions, onStart: (cursor: Cursor) => void) => Items,
  ): Items {
    const { retained, signal } = options;
    let lastId: string | undefined;
    let gapThrough: string | undefined;
    const onStart = (cursor: Cursor): void => {
      if (typeof cursor === "object") lastId ??= cursor.after;
    };
    while (signal?.aborted !== true) {
      const turn = new AbortController();
      const restart = (): void => turn.abort();
      let first: Connection | undefined;
      // The retained messages with which a subscription begins already make up for a gap at its start.
      let isAtStart = true;
      const onConnection = (state: Connection): void => {
        if (state.state === "lost") isAtStart &&= first === undefined;
        else if (first === undefined) first = state;
        else if (retained && first.state === "open" && first.scope !== state.scope) restart();
        options.onConnection?.(state);
      };
      const from = lastId && (retained ? lastId.replace(RETAINED_PENDING, "") + RETAINED_PENDING : lastId);
      const stopListening = mayChange ? this.onRestart(restart) : undefined;
      signal?.addEventListener("abort", restart);
      try {
        for await (const item of open(
          { ...options, ...(from && { from }), onConnection, signal: turn.signal },
          onStart,
        )) {
          lastId = item.id ?? lastId;
          if (item.kind === "message" && item.id !== undefined) isAtStart = false;
          if (item.kind === "gap") {
            // A stream of several topics reports a gap again if it reconnects before the next message.
            if (gapThrough === item.gap.resumedAt) continue;
            gapThrough = item.gap.resumedAt;
            if (retained && !isAtStart) restart();
          }
          yield item;
          if (isLast(item)) return;
          if (turn.signal.aborted) break;
        }
      } finally {
        stopListening?.();
        signal?.removeEventListener("abort", restart);
      }
      if (!turn.signal.aborted) return;
    }
  }
}
