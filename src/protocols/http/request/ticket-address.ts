/** The address of a ticket: how it is written for a client, and how a request for it is known. */
import type { IncomingMessage } from "node:http";
import { isIPv6 } from "node:net";
import { JangadaError } from "../../../base/errors.js";
import { TICKET_PREFIX } from "../../../services/security/tickets.js";
import type { RequestHead } from "./request-head.js";
import { pathOf, publicPath } from "./topic-path.js";

const PATH = "/stream";
const HAS_TICKET = /[?&]ticket(?:[=&]|$)/;
/** Only our own tickets: other software has a parameter of this name too, and routes ignore what they do not know. */
const HAS_OUR_TICKET = new RegExp(`[?&]ticket=${TICKET_PREFIX}`);
const HAS_SUBJECT = /[?&](?:topic|presence)=/;
/** How the URL begins once its ticket has been replaced by what it stands for. */
export const REDEEMED = `${PATH}?ticket&`;
const HOST = /^(?:[\w.-]+|\[[\da-f:.]+\])(?::\d{1,5})?$/i;

/** Both the guard and CORS ask this, so an answer that any page may read is never one to a cookie. */
export function isTicketAddress({ method, url = "" }: RequestHead): boolean {
  const isRead = method === "GET" || method === "HEAD" || method === "OPTIONS";
  if (!isRead || !HAS_TICKET.test(url) || pathOf(url) !== PATH) return false;
  // A stream that names its own subject may have another software's ticket.
  return HAS_OUR_TICKET.test(url) || url.startsWith(REDEEMED) || !HAS_SUBJECT.test(url);
}

/** Refuses a ticket on another route. Ignoring it would work on an open node, and fail only once there are users. */
export function assertNoStrayTicket(request: RequestHead): void {
  if (!HAS_OUR_TICKET.test(request.url ?? "") || isTicketAddress(request)) return;
  const detail = `a ticket counts only for GET ${PATH}: leave it out here, and send a login`;
  throw new JangadaError("login_failed", detail);
}

/** The value that the first proxy gave, by `X-Forwarded-NAME` or by `Forwarded` (RFC 7239). */
function forwarded({ headers }: IncomingMessage, name: "host" | "proto"): string | undefined {
  const [first] = String(headers[`x-forwarded-${name}`] ?? "").split(",");
  return (
    first?.trim() ||
    new RegExp(`^(?:[^,]*;)?\\s*${name}="?([^",;\\s]+)`, "i").exec(headers.forwarded ?? "")?.[1]
  );
}

/** Where the client reached the node. A client that lies here only spoils its own address. */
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

/** A ticket has only characters that need no escape. */
export function ticketAddress(request: IncomingMessage, ticket: string): string {
  return `${publicOrigin(request)}${publicPath(request, PATH)}?ticket=${ticket}`;
}
