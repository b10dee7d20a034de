/**
 * Turns `GET /stream?ticket=...` into an ordinary event stream request. A ticket is a signed token that
 * contains a client's identity and the topics to stream.
 */
import type { IncomingMessage } from "node:http";
import { ANONYMOUS_IDENTITY } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import type { TicketScope } from "../../../services/security/tickets.ts";
import { Query } from "../request/query.ts";
import { REDEEMED } from "../request/ticket-address.ts";
import type { Audit } from "./audit.ts";
import type { Guard } from "./guard.ts";
import { isAccessError } from "./requirement.ts";

/** The `since` of each request's ticket. It is not in the query, where an event id would override it. */
const hiddenBefore = new WeakMap<IncomingMessage, number>();

/** Returns the date before which the request's ticket hides messages, or 0 if nothing is hidden. */
export function hiddenBeforeMsOf(request: IncomingMessage): number {
  return hiddenBefore.get(request) ?? 0;
}

function pairs(name: string, values: readonly string[]): string[] {
  return values.map((value) => `${encodeURIComponent(name)}=${encodeURIComponent(value)}`);
}

/**
 * Builds the query string for an event stream that is opened with a ticket (a signed token in the URL). It
 * combines the parameters stored in the ticket with those that the client added in `asked`. Throws
 * `not_authorized` if the client tries to override one of the ticket's.
 */
function queryWithin({ topics, presence, info, grace, publisher }: TicketScope, asked: Query): string {
  const fixed = new Map([
    ["topic", topics],
    ["presence", presence === undefined ? [] : [presence]],
  ]);
  if (info !== undefined) fixed.set("info", [info]);
  if (grace !== undefined) fixed.set("grace", [grace]);
  // Only the ticket can ask for publishers, because it carries all the permissions of its creator. Its holder
  // may repeat what it says, as a client library does.
  fixed.set("publisher", publisher ? ["true"] : []);
  const isRepeated = asked.lenientFlag("publisher") === (publisher ?? false);
  const added = asked.names().filter((name) => name !== "ticket" && !(name === "publisher" && isRepeated));
  const clash = added.find((name) => fixed.has(name));
  if (clash !== undefined) {
    const detail = `the ticket decides ?${clash}=: leave it out, or ask for a ticket that has it`;
    throw new JangadaError("not_authorized", detail);
  }
  return [
    ...[...fixed].flatMap(([name, values]) => pairs(name, values)),
    ...added.flatMap((name) => pairs(name, asked.all(name))),
  ].join("&");
}

/**
 * Verifies the signed token in `?ticket=`, and gives the request the identity and query parameters that the
 * token contains.
 *
 * The token is removed from the URL, so that it cannot appear in logs or errors. An empty `ticket` parameter
 * is left behind, which tells the CORS code that any origin may read the response.
 */
export async function redeemTicket(
  { audit, guard }: { readonly audit: Audit; readonly guard: Guard },
  request: IncomingMessage,
): Promise<void> {
  const { url = "" } = request;
  const asked = new Query(url);
  try {
    const { scope } = await guard.takeTicket(request, asked.one("ticket") ?? "");
    if (scope.sinceMs !== undefined) hiddenBefore.set(request, scope.sinceMs);
    request.url = REDEEMED + queryWithin(scope, asked);
  } catch (error) {
    if (isAccessError(error) && error.code === "login_failed")
      audit.refused(request, ANONYMOUS_IDENTITY, error.code);
    throw error;
  }
}
