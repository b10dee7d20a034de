/**
 * Rejects undeclared input on requests that change state. A parameter, header or body may be meant as a
 * restriction, a precondition or a dry run, so it must not be ignored: `DELETE /topics/heat?before=30d` would
 * delete the whole topic.
 */

import { invalid } from "../../../base/errors.ts";
import { switchOf } from "../../../config/kinds.ts";
import { isDryRunName, isGuardName, versionIn } from "../../version-rules.ts";
import { isReading } from "../context.ts";
import { Query } from "../request/query.ts";
import type { RequestHead } from "../request/request-head.ts";
import { decodeSegment, pathOf } from "../request/topic-path.ts";
import { isCacheBuster, nearestParameter, undeclaredIn } from "../request/unknown-parameters.ts";
import type { Operation } from "./route.ts";

/**
 * Matches request headers that a write must not silently ignore, because they ask for a precondition (`If-*`)
 * or a dry run.
 *
 * `If-Modified-Since` and `If-Range` do not match, because RFC 9110 (13.1.3, 13.1.5) says to ignore them on a
 * write. Some libraries also send `If-Modified-Since` just to bypass caches.
 */
const GUARD_HEADER = /^(?:x-|jangada-)?(?:if(?!-modified-since$|-range$)(?:-|$)|dry-?run$)/;

/**
 * Matches query parameters that are safe to ignore, because they are meant for a proxy or a log, or only
 * affect the response format.
 */
const IGNORABLE_PARAMETER =
  /^(?:utm_.*|(?:access|auth)?[-_]?token|api[-_]?key|(?:request|trace|correlation)[-_]?id|consistency|pretty|format|lang|locale|reason|comment|api[-_]?version)$/i;

/**
 * Matches query parameters that only confirm an action, such as `force=true`. Other APIs require them, and
 * they are safe to ignore here. `force=false` does not match, because the client would expect it to prevent
 * the action.
 */
const CONSENT = /^(?:force|yes|confirm(?:ed)?)=(?:true|yes|on|1|)$/i;

/**
 * Matches a query parameter without a value that was clearly added to bypass caches, such as `&1712345678`.
 * It is safe to ignore.
 *
 * Other parameters without a value are not, because they may come from an unescaped `&`. Ignoring the `T` in
 * `?prefix=AT&T` would apply the request to the prefix `AT`.
 */
const BARE_BUSTER = /^(?:\d{6,}|0\.\d+)$|cache|bust/i;

/**
 * Matches request bodies that carry no information, such as `{}` and `null`. Routes that take no body accept
 * these, because many clients send one with every request.
 */
const NO_BODY = /^\s*(?:\{\s*\}|null|""|)\s*$/;

const NAME_LENGTH_MAX = 40;

function refuse(cause: string, remedy: string): never {
  throw invalid(`${cause}, so nothing was changed: ${remedy}`);
}

/**
 * Throws `invalid_request` if a write request has a header, parameter or body that its route does not
 * support, unless that is harmless to ignore. The client may have meant it to restrict the change. Pass
 * `body` if it has already been read.
 */
export function assertNoUndeclaredInput(request: RequestHead, operation: Operation, body?: unknown): void {
  if (isReading(operation.method)) return;
  assertHeaders(request, operation);
  assertParameters(request, operation);
  if (operation.isLenient) return;
  assertOneTarget(request, operation);
  if (operation.body === undefined && Buffer.isBuffer(body) && !NO_BODY.test(body.toString()))
    refuse("this route reads no body", `send none; ${usageOf(operation)}`);
}

/**
 * Returns whether a write request has an `Idempotency-Key` that the route does not support. Such a request is
 * not rejected, because many libraries send a key with every write and most writes are safe to repeat.
 */
export function ignoresIdempotencyKey({ headers }: RequestHead, operation: Operation): boolean {
  const isDeclared = operation.headers?.["Idempotency-Key"] !== undefined;
  return headers["idempotency-key"] !== undefined && !isDeclared && !isReading(operation.method);
}

function usageOf({ query = {} }: Operation): string {
  const names = Object.keys(query).map((name) => `?${name}=`);
  return names.length === 0 ? "it takes no parameters" : `it takes ${names.join(", ")}`;
}

function assertHeaders({ headers }: RequestHead, operation: Operation): void {
  for (const name in headers) {
    if (!GUARD_HEADER.test(name)) continue;
    const declared = Object.keys(operation.headers ?? {}).filter((it) => GUARD_HEADER.test(it.toLowerCase()));
    if (declared.some((it) => it.toLowerCase() === name)) continue;
    // Allow `If-Match: *` on a DELETE, which only affects an existing resource anyway.
    if (name === "if-match" && headers[name] === "*" && operation.method === "DELETE") continue;
    // Ignore `If-Unmodified-Since` when `If-Match` overrides it (RFC 9110, 13.1.4). `If-Match` is checked
    // separately.
    if (name === "if-unmodified-since" && (headers["if-match"] ?? "*") !== "*") continue;
    refuse(
      `this route cannot obey the header ${name.slice(0, NAME_LENGTH_MAX)}`,
      declared.length > 0
        ? `its conditions are ${declared.join(" and ")}`
        : 'leave it out. Only retained messages have versions, for If-Match on a publish or a patch, and for "if" in the body of a transaction',
    );
  }
}

function assertParameters(request: RequestHead, operation: Operation): void {
  const { url = "" } = request;
  for (const { name, value, isFirst } of undeclaredIn(url, operation)) {
    if (isDryRunName(name) && switchOf(value) === false) continue;
    if (CONSENT.test(`${name}=${value ?? ""}`)) continue;
    const isHarmless = operation.isLenient
      ? !isGuard(request, operation, name, value)
      : !isGuardName(name) && (IGNORABLE_PARAMETER.test(name) || isWholeBuster(name, value, isFirst));
    if (isHarmless) continue;
    if (Object.hasOwn(operation.query ?? {}, name))
      refuse(`?${name}= is either true or false`, "correct it or leave it out");
    const nearest = nearestParameter(name, operation);
    const meant = `write ?${nearest}=${isDryRunName(nearest ?? "") ? "true" : ""}`;
    const escaping = value === undefined && !isFirst ? "; an & within a value is written %26" : "";
    refuse(
      `?${name.slice(0, NAME_LENGTH_MAX)}= is unknown to this route`,
      (nearest === undefined ? `leave it out; ${usageOf(operation)}` : meant) + escaping,
    );
  }
}

function isWholeBuster(name: string, value: string | undefined, isFirst: boolean): boolean {
  return isCacheBuster(name) && (value !== undefined || isFirst || BARE_BUSTER.test(name));
}

function isGuard({ headers }: RequestHead, operation: Operation, name: string, value = ""): boolean {
  // Treat `?version=` as an attempted precondition only if its value looks like a message's ETag. Other
  // values are harmless, and probably just report a device's firmware version.
  if (name === "version") return versionIn(value) !== null;
  if (name === "topic" || isGuardName(name)) return true;
  // On a conditional write, reject an unknown parameter that probably meant `?expires=`, such as `?ttl=30`.
  // Clients take locks with such writes, so ignoring it would create a lock that never expires.
  const isConditional = (headers["if-match"] ?? headers["if-none-match"]) !== undefined;
  return isConditional && nearestParameter(name, operation) === "expires";
}

/**
 * Rejects a request whose query repeats a path parameter with a different value. For example,
 * `DELETE /topics/heat?topic=heat/old` could mean either topic.
 */
function assertOneTarget({ url = "" }: RequestHead, { path, params = {} }: Operation): void {
  for (const name of Object.keys(params)) {
    const inPath = decodeSegment(pathOf(url).split("/")[path.split("/").indexOf(`:${name}`)] ?? "");
    if (new Query(url).all(name).some((value) => value !== inPath))
      refuse(`?${name}= differs from the ${name} in the path`, "give only one of them");
  }
}
