/** Creates the objects that do the work of a client, and decides which of them a view shares with its client. */

import { Lifetime } from "./base/lifetime.js";
import { RequestLocal } from "./base/request-local.js";
import { page } from "./browser/page.js";
import { Callers } from "./credentials/callers.js";
import { type Credentials, checkedCredentials } from "./credentials/credentials.js";
import { checkedTopics, type TopicDeclaration } from "./messages/schema.js";
import { ContentionBackoff } from "./publishing/contention-backoff.js";
import { Publisher } from "./publishing/publisher.js";
import { Calls } from "./requests/calls.js";
import { Nodes } from "./requests/nodes.js";
import { Replies } from "./subscribing/replies.js";
import { Subscriptions } from "./subscriptions.js";
import { WriteQueue } from "./writes/write-queue.js";
import { Writer } from "./writes/writer.js";

export interface ClientParts {
  readonly nodes: Nodes;
  /** Whether the caller has named the nodes, instead of leaving the default. */
  readonly hasAddresses: boolean;
  readonly credentials: Credentials;
  readonly declared: TopicDeclaration | undefined;
  readonly callers: Callers;
  readonly lifetime: Lifetime;
  readonly backoff: ContentionBackoff;
  readonly writer: Writer;
  readonly publisher: Publisher;
  readonly calls: Calls;
  readonly subscriptions: Subscriptions;
  readonly replies: Replies;
}

/** Returns the parts of a new client, or of a view of the client that has the parts `parent`. */
export function partsOf(
  addresses: string | URL | readonly (string | URL)[] | undefined,
  options: Credentials & { readonly topics?: TopicDeclaration | undefined },
  parent: ClientParts | undefined,
): ClientParts {
  const callers = new Callers(checkedCredentials(options), parent !== undefined);
  const { credentials } = callers;
  const declared = checkedTopics(options.topics);
  const nodes =
    parent?.nodes ?? new Nodes([addresses ?? page.location?.origin ?? "http://127.0.0.1:8080"].flat());
  const hasAddresses = parent?.hasAddresses ?? addresses !== undefined;
  const lifetime = new Lifetime(parent?.lifetime);
  const writer =
    parent?.writer.as(callers) ?? new Writer(nodes, new RequestLocal(() => new WriteQueue()), callers);
  const publisher = new Publisher(writer, declared, parent?.publisher);
  const calls = new Calls(nodes, callers, lifetime);
  return {
    nodes,
    hasAddresses,
    credentials,
    declared,
    callers,
    lifetime,
    backoff: parent?.backoff ?? new ContentionBackoff(),
    writer,
    publisher,
    calls,
    subscriptions: new Subscriptions({ nodes, credentials, hasAddresses, topics: declared }),
    replies: new Replies(calls, publisher),
  };
}
