/** Opens the subscriptions, watches and presence lists of one client or view, and reconnects them after a new token. */

import type { Lifetime } from "./base/lifetime.ts";
import { warn } from "./base/warnings.ts";
import { TopicMessage } from "./messages/message.ts";
import type { WithTopics } from "./messages/schema.ts";
import { type Gap, gapError } from "./streams/stream-item.ts";
import { type Presence, presenceIn } from "./subscribing/presences.ts";
import { Reauthentication } from "./subscribing/reauthentication.ts";
import type { StreamClient, Subscribed } from "./subscribing/stream-target.ts";
import { type SubscribeOptions, Subscriber } from "./subscribing/subscribing.ts";
import {
  type PendingWatch,
  type WatchClient,
  WatchLoop,
  type WatchOptions,
  watchValues,
} from "./watching/watch.ts";
import type { WatchedValues } from "./watching/watched-values.ts";

export type PresencesOptions = Omit<WatchOptions, "latest" | "where">;

export class Subscriptions {
  readonly #client: WatchClient;
  readonly #reauthentication = new Reauthentication();

  constructor(client: StreamClient & WithTopics) {
    this.#client = { ...client, onRestart: (restart) => this.#reauthentication.onRestart(restart) };
  }

  async *messages(filters: Subscribed, options: SubscribeOptions): AsyncGenerator<TopicMessage, void, void> {
    const { onGap = defaultOnGap(options) } = options;
    const token = options.token ?? this.#client.credentials.token;
    const source = typeof filters === "object" && "ticket" in filters ? filters.ticket : token;
    const items = this.#reauthentication.resuming(options, typeof source === "function", (own, onStart) =>
      new Subscriber(this.#client, filters, own).items(onStart),
    );
    for await (const item of items) {
      if (item.kind === "message") yield new TopicMessage(item.record, item.id === undefined);
      else if (item.kind === "gap") onGap(item.gap);
    }
  }

  watch(filters: Subscribed, options: WatchOptions, lifetime: Lifetime): PendingWatch<WatchedValues> {
    return watchValues(this.#client, filters, options, lifetime);
  }

  /** Yields the full list of online clients, longest online first. */
  async *presences(
    filters: Subscribed,
    options: PresencesOptions & { readonly signal: AbortSignal },
  ): AsyncGenerator<readonly Presence[], void, void> {
    const loop = new WatchLoop(this.#client, filters, { ...options, presenceUser: true }, presenceIn);
    for await (const present of loop.maps(options))
      yield [...present.values()].sort((a, b) => a.since.getTime() - b.since.getTime());
  }

  /** Reconnects all of them. */
  restart(): void {
    this.#reauthentication.restartAll();
  }
}

export function defaultOnGap({
  retained,
  latest,
}: Pick<SubscribeOptions, "retained" | "latest">): (gap: Gap) => void {
  return retained || latest ? warnOfGap : throwAtGap;
}

function throwAtGap(gap: Gap): never {
  throw gapError(gap);
}

function warnOfGap(): void {
  warn("a subscription has missed messages that are no longer stored, and goes on with the current values");
}
