/**
 * Builds and recognizes URLs of the form `/stream?ticket=...`. A ticket is a signed token with which a client
 * can open an event stream without other credentials.
 */
import type { IncomingMessage } from "node:http";
import { isIPv6 } from "node:net";
import { JangadaError } from "../../../base/errors.ts";
import { TICKET_PREFIX } from "../../../services/security/tickets.ts";
import type { RequestHead } from "./request-head.ts";
import { pathOf, publicPath } from "./topic-path.ts";

const PATH = "/stream";
const HAS_TICKET = /[?&]ticket(?:[=&]|$)/;
/**
 * Matches a `?ticket=` parameter whose value begins like the signed tokens that this broker issues. Other
 * software also puts `ticket` parameters in URLs, and those must not be mistaken for credentials.
 */
const HAS_OUR_TICKET = new RegExp(`[?&]ticket=${TICKET_PREFIX}`);
const HAS_SUBJECT = /[?&](?:topic|presence)=/;
/**
 * The prefix to which an event stream's URL is rewritten after its signed `?ticket=` token has been verified.
 * The token's value is removed, and the parameters stored in it are appended, as in `/stream?ticket&topic=a`.
 */
export const REDEEMED = `${PATH}?ticket&`;
const HOST = /^(?:[\w.-]+|\[[\da-f:.]+\])(?::\d{1,5})?$/i;

/**
 * Returns whether the request opens an event stream with a signed `?ticket=` token.
 *
 * CORS lets any website read such a stream, which is safe only because authentication then ignores cookies.
 * The CORS code and the authentication code must therefore both use this function. If they disagreed, another
 * site could read a stream with its visitor's cookie.
 */
export function isTicketAddress({ method, url = "" }: RequestHead): boolean {
  const isRead = method === "GET" || method === "HEAD" || method === "OPTIONS";
  if (!isRead || !HAS_TICKET.test(url) || pathOf(url) !== PATH) return false;
  // Other software also adds `ticket` parameters to URLs, as in `/stream?topic=a&ticket=123`. So treat the
  // parameter as this broker's credential only in these cases:
  //
  // - Its value looks like one of this broker's tokens.
  // - This node has already verified it (`REDEEMED`).
  // - The URL names no topic, so only the ticket can say what to stream.
  return HAS_OUR_TICKET.test(url) || url.startsWith(REDEEMED) || !HAS_SUBJECT.test(url);
}

/**
 * Throws `login_failed` if a signed `?ticket=` token is sent to any route but `GET /stream`, the only one
 * that accepts it. Ignoring the token would hide the mistake: the request would succeed while authentication
 * is disabled, and fail once it is enabled.
 */
export function assertNoStrayTicket(request: RequestHead): void {
  if (!HAS_OUR_TICKET.test(request.url ?? "") || isTicketAddress(request)) return;
  const detail = `a ticket is valid only for GET ${PATH}: leave it out here, and send credentials`;
  throw new JangadaError("login_failed", detail);
}

/**
 * Returns the original host or scheme as reported by the first proxy, in `X-Forwarded-*` or `Forwarded` (RFC
 * 7239).
 */
function forwarded({ headers }: IncomingMessage, name: "host" | "proto"): string | undefined {
  const [first] = String(headers[`x-forwarded-${name}`] ?? "").split(",");
  return (
    first?.trim() ||
    new RegExp(`^(?:[^,]*;)?\\s*${name}="?([^",;\\s]+)`, "i").exec(headers.forwarded ?? "")?.[1]
  );
}

/**
 * Returns the origin (scheme and host) that the client used to reach the node. Trusting proxy headers is safe
 * here, because forging them affects only the client's own response.
 */
export function publicOrigin(request: IncomingMessage): string {
  const { headers, socket } = request;
  const { localAddress = "localhost", localPort } = socket;
  const host =
    [forwarded(request, "host"), headers.host].find((one) => HOST.test(one ?? "")) ??
    `${isIPv6(localAddress) ? `[${localAddress}]` : localAddress}:${localPort}`;
  const scheme = forwarded(request, "proto")?.toLowerCase();
  const isSecure =
    scheme === undefined ? "encrypted" in socket || headers.origin === `https://${host}` : scheme === "https";
  return `${isSecure ? "https" : "http"}://${host}`;
}

/**
 * Returns the absolute URL that opens an event stream with `ticket`, a signed token that serves as the
 * client's credentials. The token is URL-safe, so it needs no escaping.
 */
export function ticketAddress(request: IncomingMessage, ticket: string): string {
  return `${publicOrigin(request)}${publicPath(request, PATH)}?ticket=${ticket}`;
}
