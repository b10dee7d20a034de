/**
 * Creates and uses tickets, which are signed URLs that open a stream for specific filters without other
 * credentials.
 */

import { JangadaError } from "../base/errors.ts";
import { type OptionChecks, refuse } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import type { Credentials } from "../credentials/credentials.ts";
import type { PublisherOptions } from "../messages/message.ts";
import { ask } from "../requests/ask.ts";
import { CANCELLABLE, type Cancellable } from "../requests/managing.ts";
import type { Nodes } from "../requests/nodes.ts";
import { publisherQuery } from "../streams/publisher-option.ts";
import {
  checkPresence,
  type PresenceOptions,
  presenceFields,
  timeInQuery,
} from "../streams/stream-options.ts";
import type * as Wire from "../wire.ts";

export interface Ticket extends Wire.Ticket {}

export interface TicketOptions extends Omit<PresenceOptions, "replaceInfo">, PublisherOptions, Cancellable {
  readonly expiresSeconds?: number | undefined;
  /**
   * Hides the messages from before this time, including retained ones. It is a `Date`, milliseconds since 1970, an
   * RFC 3339 timestamp, or a duration such as "10m" before the ticket's creation.
   */
  readonly since?: Date | number | string | undefined;
}

export const TICKET_OPTIONS: OptionChecks<TicketOptions> = {
  expiresSeconds: "a number",
  since: "a date",
  presence: "text",
  info: "any",
  grace: "a number or text",
  publisher: "true or false",
  ...CANCELLABLE,
};

type Given = Pick<Ticket, "url"> | string;

/**
 * Supplies the signed URL (ticket) that authorizes a subscription: a `Ticket`, its `url`, or a function that
 * returns either. The function is called for the first connection, and again whenever a node rejects the
 * current ticket.
 */
export type TicketSource = Given | (() => Given | Promise<Given>);

/**
 * Builds the body of `POST /tickets`. Throws `invalid_request` if `info` or `grace` is set without
 * `presence`.
 */
export function ticketBody(topics: readonly string[], options: TicketOptions): object {
  checkPresence(options);
  // Dropping one of these would give the ticket's holder the whole history.
  const start = ["from", "last", "after"].find((name) => Object(options)[name] !== undefined);
  if (start !== undefined) refuse(`a ticket has no option ${start}: since hides older messages`);
  if (Object(options).where !== undefined)
    refuse("a ticket cannot carry where, which is no permission: give such values their own topics");
  if (options.since === null) refuse("the option since of a ticket is null: give a date, or leave it out");
  const since = timeInQuery(options.since);
  const { presence: topic, info, grace } = presenceFields(options);
  const presence = topic === undefined ? undefined : { topic, info, grace };
  return { topics, presence, since, expiresSeconds: options.expiresSeconds, ...publisherQuery(options) };
}

export async function createTicket(
  nodes: Nodes,
  credentials: Credentials,
  topics: readonly string[],
  options: TicketOptions,
): Promise<Ticket> {
  const response = await ask(nodes, {
    method: "POST",
    path: "tickets",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(ticketBody(topics, options)),
    signal: options.signal,
    credentials,
  });
  return shaped<Ticket>(response, { url: "string", expires: "number" });
}

/**
 * Splits a ticket URL into its secret and the node's base URL. Throws `invalid_request` for an invalid
 * ticket, without quoting the ticket in the message.
 */
export function parseTicket(ticket: Given): { readonly secret: string; readonly node: URL } {
  try {
    const url = new URL(typeof ticket === "string" ? ticket : ticket.url);
    const secret = url.searchParams.get("ticket");
    if (secret !== null) return { secret, node: new URL(".", url) };
  } catch {
    // The ticket is not a valid URL. Report that with the `invalid_request` error below.
  }
  throw new JangadaError("invalid_request", "a ticket is its whole address: https://HOST/stream?ticket=...");
}

/**
 * Returns credentials for a subscription that uses a signed URL (ticket). `source` is the ticket, or a
 * function that fetches one. A new ticket is fetched only if a node rejects the current one or `isOutdated`
 * returns true. `onNode` is called with the address of the node that each ticket points to.
 */
export function ticketCredentials(
  source: TicketSource,
  onNode: (node: URL) => void,
  isOutdated: () => boolean,
): Credentials {
  let secret: string | undefined;
  const take = (ticket: Given): string => {
    const parts = parseTicket(ticket);
    onNode(parts.node);
    return parts.secret;
  };
  if (typeof source !== "function") return { isTicket: true, token: take(source) };
  return {
    isTicket: true,
    async token(last) {
      if (last?.isRefused || isOutdated()) secret = undefined;
      secret ??= take(await source());
      return secret;
    },
  };
}
