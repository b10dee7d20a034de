/** Chooses where a stream connects and how it authenticates: with a ticket, a cookie, a token or a password. */
import { type TicketSource, ticketCredentials } from "../authentication/tickets.ts";
import { type Credentials, type Token, usesCookie } from "../credentials/credentials.ts";
import { Nodes } from "../requests/nodes.ts";
import type { ConnectionState } from "../streams/follow.ts";
import { checkPresence, type PresenceOptions } from "../streams/stream-options.ts";

/**
 * What to subscribe to: one or more topics or filters, or a ticket, which is a signed URL that names its own
 * topics.
 */
export type Subscribed = string | readonly string[] | { readonly ticket: TicketSource };

export interface StreamClient {
  readonly nodes: Nodes;
  readonly credentials: Credentials;
  /** Whether the application has configured node URLs. Otherwise a stream connects to the node in its ticket. */
  readonly hasAddresses: boolean;
}

export interface TargetOptions extends PresenceOptions {
  /**
   * Whether browser tabs with the same filters and options share the stream. Defaults to `true`. Tabs never share
   * one that uses a password, a ticket or a `token` function, nor a subscription with `until` or `latest`. With `false`,
   * a watch shares nothing with the client's other watches either.
   */
  readonly isShared?: boolean;
  /** A token to use instead of the client's credentials. */
  readonly token?: Token;
}

export interface StreamTarget {
  readonly nodes: Nodes;
  readonly filters: readonly string[];
  readonly credentials: Credentials;
  readonly mayShareWithTabs: boolean;
  /** Reports that the connection has opened or been lost. The stream's reader must call it for each change. */
  readonly noteState: (state: ConnectionState) => void;
}

/**
 * After this many connection failures in a row, a stream fetches a new ticket. The old one points to a node that may
 * be gone for good. A client that was configured with node addresses fails over among those instead.
 */
const TICKET_FAILURES_MAX = 3;

export function streamTarget(
  client: StreamClient,
  subscribed: Subscribed,
  options: TargetOptions,
): StreamTarget {
  if (typeof subscribed === "object" && "ticket" in subscribed)
    return ticketTarget(client, subscribed.ticket);
  checkPresence(options);
  const { token, isShared = true } = options;
  const { withCredentials, fetch } = client.credentials;
  const credentials = token === undefined ? client.credentials : { token, withCredentials, fetch };
  // Tabs find each other through a Web Lock whose name identifies the user, so that different users never share. A
  // session cookie's user or a fixed token can go in that name. A password cannot, because it would be exposed. Nor
  // can a token function, which may return another user's token at any time.
  const isNamed = usesCookie(credentials) || typeof credentials.token === "string";
  return {
    nodes: client.nodes,
    filters: [subscribed].flat(),
    credentials,
    // Only a new connection can tell the node to replace the `info`.
    mayShareWithTabs: isShared && isNamed && !options.replaceInfo,
    noteState: () => undefined,
  };
}

function ticketTarget(client: StreamClient, ticket: TicketSource): StreamTarget {
  const { hasAddresses } = client;
  const nodes = hasAddresses ? client.nodes : new Nodes([client.nodes.current]);
  let failuresInRow = 0;
  const onNode = (node: URL): void => {
    // The ticket may have been fetched for a request that is about to be sent, and that request already holds this
    // `URL` object. Changing the object in place redirects that request too.
    if (!hasAddresses) nodes.current.href = node.href;
  };
  const isOutdated = (): boolean => !hasAddresses && failuresInRow >= TICKET_FAILURES_MAX;
  return {
    nodes,
    filters: [],
    credentials: { ...ticketCredentials(ticket, onNode, isOutdated), fetch: client.credentials.fetch },
    mayShareWithTabs: false,
    noteState({ state }) {
      failuresInRow = state === "lost" ? failuresInRow + 1 : 0;
    },
  };
}
