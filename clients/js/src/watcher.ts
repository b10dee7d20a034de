/** A client that can only watch retained values. A bundler leaves out the rest of the library for it. */
import { Lifetime } from "./base/lifetime.ts";
import { page } from "./browser/page.ts";
import type { ClientOptions } from "./client.ts";
import { checkedCredentials } from "./credentials/credentials.ts";
import type { AnyTopics, NamesIn } from "./messages/declared-types.ts";
import {
  checkedTopics,
  type InvalidOptions,
  type OutputOf,
  type Schema,
  type TopicDeclaration,
  type WithSchema,
} from "./messages/schema.ts";
import { Nodes } from "./requests/nodes.ts";
import type { Subscribed } from "./subscribing/stream-target.ts";
import { type PendingWatch, type WatchClient, type WatchOptions, watchValues } from "./watching/watch.ts";
import type { Watched, WatchedValues } from "./watching/watched-values.ts";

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
  ): PendingWatch<WatchedValues<OutputOf<Of>>>;
  /** Works like `Jangada.watch`. */
  watch<const Filters extends Subscribed>(
    filters: Filters,
    options?: WatchOptions & InvalidOptions,
  ): PendingWatch<Watched<Declared, NamesIn<Filters>>>;
  watch(filters: Subscribed, options: WatchOptions = {}): PendingWatch<WatchedValues> {
    return watchValues(this.#client, filters, options, new Lifetime());
  }
}
