/** A client that can only watch retained values. A bundler leaves out the rest of the library for it. */
import { Lifetime } from "./base/lifetime.js";
import { page } from "./browser/page.js";
import type { ClientOptions } from "./client.js";
import { checkedCredentials } from "./credentials/credentials.js";
import type { AnyTopics, NamesIn } from "./messages/declared-types.js";
import {
  checkedTopics,
  type InvalidOptions,
  type OutputOf,
  type Schema,
  type TopicDeclaration,
  type WithSchema,
} from "./messages/schema.js";
import { Nodes } from "./requests/nodes.js";
import type { Subscribed } from "./subscribing/stream-target.js";
import { type PendingSubscription, subscription } from "./subscribing/subscription.js";
import { type WatchClient, type WatchOptions, watchValues } from "./watching/watch.js";
import type { Watched, WatchedValues } from "./watching/watched-values.js";

/** A smaller client for a page that only shows current values. */
export class Watcher<Declared extends TopicDeclaration = AnyTopics> {
  readonly #client: WatchClient;

  /** Takes the same arguments as `Jangada`. */
  constructor(nodes?: string | URL | readonly (string | URL)[], options: ClientOptions<Declared> = {}) {
    this.#client = {
      nodes: new Nodes([nodes ?? page.location?.origin ?? "http://127.0.0.1:8080"].flat()),
      credentials: checkedCredentials(options),
      hasAddresses: nodes !== undefined,
      topics: checkedTopics(options.topics),
    };
  }

  /** Works like `Jangada.watch` with a schema. */
  watch<Of extends Schema>(
    filters: Subscribed,
    options: WatchOptions & WithSchema<Of> & InvalidOptions,
  ): PendingSubscription<WatchedValues<OutputOf<Of>>>;
  /** Works like `Jangada.watch`. */
  watch<const Filters extends Subscribed>(
    filters: Filters,
    options?: WatchOptions & InvalidOptions,
  ): PendingSubscription<Watched<Declared, NamesIn<Filters>>>;
  watch(filters: Subscribed, options: WatchOptions = {}): PendingSubscription<WatchedValues> {
    return subscription(
      (own) => watchValues(this.#client, filters, { ...options, ...own }),
      options,
      new Lifetime(),
    );
  }
}
