/**
 * Helpers with which CLI commands call a node's HTTP API. Commands use the `@jangada/client` library where
 * possible, and take their response types from it. They fall back to `call` and `rowsOf` if the library lacks
 * a route, a parameter, or a response field that `--json` prints.
 */

import { Access, Grants, Issuers, Limits } from "../../../clients/js/src/administration/access.ts";
import { Alarms } from "../../../clients/js/src/administration/alarms.ts";
import { Consumers } from "../../../clients/js/src/administration/consumers.ts";
import { DenyRules } from "../../../clients/js/src/administration/deny-rules.ts";
import { RetentionRules } from "../../../clients/js/src/administration/retention.ts";
import { Shares } from "../../../clients/js/src/administration/shares.ts";
import { Topics } from "../../../clients/js/src/administration/topics.ts";
import { type Shape, shaped } from "../../../clients/js/src/base/shape.ts";
import type { Jangada } from "../../../clients/js/src/client.ts";
import type { Query } from "../../../clients/js/src/requests/address.ts";
import type { Request } from "../../../clients/js/src/requests/exchange.ts";
import { paged, type Send } from "../../../clients/js/src/requests/managing.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { formatBytes } from "../../../common/format.ts";
import { limits } from "../../base/limits/limits.ts";
import { ClientFailure } from "../base/failure.ts";
import { requestOnce, withRetryAfter } from "./http.ts";

/**
 * Returns the function through which `@jangada/client` sends requests to the node at `base`. It retries when
 * the node asks the client to wait.
 */
export function sendTo(base: URL): Send {
  return (request) => withRetryAfter(() => requestOnce(base, request));
}

type Client = Pick<
  Jangada,
  | "access"
  | "alarms"
  | "consumers"
  | "denyRules"
  | "grants"
  | "issuers"
  | "limits"
  | "retention"
  | "shares"
  | "topics"
>;

export function clientOf(base: URL): Client {
  const send = sendTo(base);
  return {
    access: new Access(send),
    alarms: new Alarms(send),
    consumers: new Consumers(send),
    denyRules: new DenyRules(send),
    grants: new Grants(send),
    issuers: new Issuers(send),
    limits: new Limits(send),
    retention: new RetentionRules(send),
    shares: new Shares(send),
    topics: new Topics(send),
  };
}

interface CallOptions {
  readonly query?: Query;
  readonly body?: unknown;
  /**
   * How long to wait for the node's HTTP response, instead of the default timeout. If this is set, the
   * request is sent only once, even if the response has `Retry-After`. Retries therefore cannot prolong the
   * wait.
   */
  readonly responseMsMax?: number | undefined;
}

/**
 * Calls a route of the node's HTTP API, and returns the JSON response. The response must have the fields in
 * `shape`, which detects a server that is not a Jangada node. List only fields that the previous
 * release returns too. Throws `JangadaError` on failure.
 */
export async function call<Body extends object>(
  base: URL,
  route: `${Request["method"]} ${string}`,
  shape: NoInfer<Partial<Shape<Body>>> = {},
  { query = {}, body, responseMsMax }: CallOptions = {},
): Promise<Body> {
  const [method, path] = route.split(" ") as [Request["method"], string];
  const request = { method, path, query, ...(body !== undefined && contentOf(body)) };
  const response =
    responseMsMax === undefined ? sendTo(base)(request) : requestOnce(base, { ...request, responseMsMax });
  const withoutBody = method === "DELETE" ? {} : undefined;
  return shaped<Body>((await response) ?? withoutBody, shape);
}

/**
 * Serializes `value` as a JSON request body. The body is a `Buffer` instead of a string, so that a large one,
 * such as a list of all users, does not stay on the JavaScript heap.
 */
function contentOf(value: unknown): Pick<Request, "headers" | "body"> {
  const body = Buffer.from(JSON.stringify(value));
  if (body.length > limits.accessDocumentBytesMax)
    throw new ClientFailure(
      "payload_too_large",
      `as JSON the input has ${formatBytes(body.length, "compact")}, and a node takes ${formatBytes(limits.accessDocumentBytesMax, "compact")} at once`,
    );
  return { headers: { "content-type": "application/json" }, body };
}

interface List {
  readonly path: string;
  readonly query?: Query;
  /**
   * The field of the JSON response that holds the list's items. By default it is named after the URL path,
   * such as `topics` for `GET /topics`.
   */
  readonly field?: string;
  readonly cursorName?: string;
  readonly limit?: number;
  readonly onGap?: (gap: Wire.Gap) => void;
}

/**
 * Yields all items of a list in the node's HTTP API, fetching it page by page, by default with the largest
 * page size. `shape` names the fields that each item must have. Throws `JangadaError` on failure.
 */
export function rowsOf<Row extends object>(
  base: URL,
  { path, query, field = path, cursorName, limit = limits.listLimitMax, onGap }: List,
  shape: NoInfer<Partial<Shape<Row>>>,
): AsyncGenerator<Row, void, void> {
  const send: Send = async (request) => {
    const page = shaped<Pick<Wire.HistoryPage, "next" | "gap">>(await sendTo(base)(request), {});
    if (page.gap !== undefined) onGap?.(page.gap);
    return { ...page, next: typeof page.next === "string" && page.next !== "" ? page.next : null };
  };
  return paged<Row>(send, { path, query: { ...query, limit } }, field, shape, cursorName);
}

/**
 * Returns the `consistency` query parameter that corresponds to the `--local` flag. If a read with this
 * parameter finds no leader, its error advises the flag.
 */
export function consistencyOf({ local }: { readonly local?: boolean }): Query {
  return { consistency: local === true ? "local" : undefined };
}
