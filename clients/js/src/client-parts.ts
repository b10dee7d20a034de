/** Creates the objects that do the work of a client, and decides which of them a view shares with its client. */

import { Lifetime } from "./base/lifetime.ts";
import { RequestLocal } from "./base/request-local.ts";
import { page } from "./browser/page.ts";
import { Callers } from "./credentials/callers.ts";
import { type Credentials, checkedCredentials } from "./credentials/credentials.ts";
import { checkedTopics, type TopicDeclaration } from "./messages/schema.ts";
import { ContentionBackoff } from "./publishing/contention-backoff.ts";
import { Publisher } from "./publishing/publisher.ts";
import { Calls } from "./requests/calls.ts";
import { Nodes } from "./requests/nodes.ts";
import { Replies } from "./subscribing/replies.ts";
import { Subscriptions } from "./subscriptions.ts";
import { WriteQueue } from "./writes/write-queue.ts";
import { Writer } from "./writes/writer.ts";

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
