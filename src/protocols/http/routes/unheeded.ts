/**
 * What narrows, guards or rehearses a change is obeyed or refused. A route obeys what it declares, and this refuses the rest:
 * `DELETE /topics/heat?before=30d` would otherwise delete the whole topic.
 */
import { invalid } from "../../../base/errors.js";
import { isGuardName, isRehearsalName, versionIn } from "../../version-rules.js";
import { isReading } from "../context.js";
import { Query } from "../request/query.js";
import type { RequestHead } from "../request/request-head.js";
import { decodeSegment, pathOf } from "../request/topic-path.js";
import { isCacheBuster, nearestParameter, undeclaredIn } from "../request/unknown-parameters.js";
import type { Operation } from "./route.js";

/** RFC 9110 (13.1.3, 13.1.5) has the two exceptions ignored on a write, and some libraries send the first as a cache buster. */
const GUARD_HEADER = /^(?:x-|jangada-)?(?:if(?!-modified-since$|-range$)(?:-|$)|dry-?run$)/;

/** Meant for a proxy or a log on the way, or for the form of the answer. */
const ASIDE =
  /^(?:utm_.*|(?:access|auth)?[-_]?token|api[-_]?key|(?:request|trace|correlation)[-_]?id|consistency|pretty|format|lang|locale|reason|comment|api[-_]?version)$/i;

/** Other systems ask for one of these before they do what these routes do anyway. Set to false, they would guard the change. */
const CONSENT = /^(?:force|yes|confirm(?:ed)?)=(?:true|yes|1|)$/i;

/** The cache busters that are written without a value. Others, such as the T of `?prefix=AT&T`, may be the rest of a name. */
const BARE_BUSTER = /^(?:\d{6,}|0\.\d+)$|cache|bust/i;

/** Many clients send one of these with every request. */
const NO_BODY = /^\s*(?:\{\s*\}|null|""|)\s*$/;

const NAME_LENGTH_MAX = 40;

function refuse(cause: string, remedy: string): never {
  throw invalid(`${cause}, so nothing was changed: ${remedy}`);
}

/** Throws `invalid_request`. `body` is that of a route that has read it. */
export function assertHeeded(request: RequestHead, operation: Operation, body?: unknown): void {
  if (isReading(operation.method)) return;
  assertHeaders(request, operation);
  assertParameters(request, operation);
  if (operation.isLenient) return;
  assertOneTarget(request, operation);
  if (operation.body === undefined && Buffer.isBuffer(body) && !NO_BODY.test(body.toString()))
    refuse("this route reads no body", `send none; ${usageOf(operation)}`);
}

/** Many libraries send a key with every change, and most changes do no harm when they are repeated, so it is not refused. */
export function ignoresKey({ headers }: RequestHead, operation: Operation): boolean {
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
    // Only what exists is removed.
    if (name === "if-match" && headers[name] === "*" && operation.method === "DELETE") continue;
    // If-Match takes its place (RFC 9110, 13.1.4), and is obeyed or refused itself.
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
    if (isRehearsalName(name) && (value === "false" || value === "0")) continue;
    if (CONSENT.test(`${name}=${value ?? ""}`)) continue;
    const isHarmless = operation.isLenient
      ? !isGuard(request, operation, name, value)
      : !isGuardName(name) && (ASIDE.test(name) || isWholeBuster(name, value, isFirst));
    if (isHarmless) continue;
    const nearest = nearestParameter(name, operation);
    const meant = `write ?${nearest}=${isRehearsalName(nearest ?? "") ? "true" : ""}`;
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
  // Another value is more likely the version of the sender's firmware.
  if (name === "version") return versionIn(value) !== null;
  if (name === "topic" || isGuardName(name)) return true;
  // `?ttl=30` would make a lock without end.
  const isConditional = (headers["if-match"] ?? headers["if-none-match"]) !== undefined;
  return isConditional && nearestParameter(name, operation) === "expires";
}

/** A name of the path may stand in the query too, but `DELETE /topics/heat?topic=heat/old` means one of two topics. */
function assertOneTarget({ url = "" }: RequestHead, { path, params = {} }: Operation): void {
  for (const name of Object.keys(params)) {
    const inPath = decodeSegment(pathOf(url).split("/")[path.split("/").indexOf(`:${name}`)] ?? "");
    if (new Query(url).all(name).some((value) => value !== inPath))
      refuse(`?${name}= differs from the ${name} in the path`, "give only one of them");
  }
}
