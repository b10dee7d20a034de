/**
 * Converts HTTP and connection errors to a `ClientFailure` worded for CLI users, and decides when to retry.
 */

import {
  NEVER_ARRIVED,
  problemIn,
  RETRYABLE_STATUSES,
  retryAfterMsIn,
} from "../../../clients/js/src/base/errors.ts";
import { fullJitterMs } from "../../../clients/js/src/base/retry.ts";
import { type HttpResponse, SilenceError, textOf } from "../../base/runtime/http-request.ts";
import { ClientFailure } from "../base/failure.ts";
import { oneLine } from "../base/output.ts";
import { tlsCause } from "../tls/tls-failure.ts";
import { withRemedy } from "./credentials.ts";

/** Matches the error codes of Node's HTTP parser, which mean that the server does not speak HTTP. */
const NOT_HTTP = /^HPE_/;

/**
 * Converts a network error from sending a request or reading its response to a `ClientFailure`. An
 * `AbortError` is returned unchanged.
 */
export function connectionFailure(thrown: unknown, url: URL): unknown {
  if (!(thrown instanceof Error) || thrown.name === "AbortError") return thrown;
  if (thrown instanceof SilenceError) return timeoutFailure(url);
  const cause: NodeJS.ErrnoException = thrown;
  const { code = "", syscall } = cause;
  // Report the node as unreachable if no connection could be made. That includes `AggregateError`, which Node
  // throws when a host name has several addresses and all of them fail.
  if (NEVER_ARRIVED.has(code) || syscall === "connect" || cause instanceof AggregateError) {
    return new ClientFailure(
      "unreachable",
      `no node responds at ${url.origin} (${code}): it does not run there, or is still starting; --url names another`,
    );
  }
  // Report a TLS error as unreachable and not retryable: the request was never sent, and a retry would fail
  // in the same way.
  const ofTls = tlsCause(cause);
  if (ofTls !== undefined) {
    return new ClientFailure("unreachable", `TLS with ${url.origin} failed (${code}): ${ofTls}`);
  }
  if (NOT_HTTP.test(code))
    return new ClientFailure("bad_answer", `the server at ${url.origin} does not speak HTTP (${code})`);
  const reason = code === "" ? cause.message : code;
  const hint = url.port === "8883" ? ": that is MQTT's port; HTTPS is on 8443 by default" : "";
  return new ClientFailure("connection_lost", `the connection to ${url.origin} broke (${reason})${hint}`, {
    retryable: true,
  });
}

/** Returns the error for a node that does not respond in time. */
export function timeoutFailure({ origin }: URL): ClientFailure {
  const said = `${origin} accepts connections, but the node there does not respond; is it stopped, or overloaded?`;
  return new ClientFailure("no_answer", said, { retryable: true });
}

/**
 * Converts an HTTP error response to a `ClientFailure` with the node's error code. `hasLocalFlag` says whether
 * the command accepts `--local`. Throws `SilenceError` if reading the body times out.
 */
export async function failureOfResponse(
  { head, body }: HttpResponse,
  hasLocalFlag = false,
): Promise<ClientFailure> {
  const { statusCode = 0, statusMessage, headers } = head;
  const text = await textOf(body).catch((error: unknown) => {
    if (error instanceof SilenceError) throw error;
    return "";
  });
  const place = headers.location === undefined ? "" : `: it is at ${headers.location}`;
  const {
    code = `http_${statusCode}`,
    detail = `the node responded with ${statusCode} ${statusMessage}${place}`,
  } = problemIn(text);
  const retryAfterMs = retryAfterMsIn(headers["retry-after"]);
  const retryable = RETRYABLE_STATUSES.has(statusCode);
  const advised = detail.replace(LOCAL_READ_ADVICE, hasLocalFlag ? ", or ask with --local" : "");
  return withRemedy(
    new ClientFailure(code, oneLine(inCommandWords(advised, retryAfterMs)), { retryable, retryAfterMs }),
  );
}

/** A node without a leader adds this to the errors of many routes, but only a few commands can follow it. */
const LOCAL_READ_ADVICE = ", or ask for ?consistency=local";

/**
 * Replacements that turn the headers, query parameters and routes in a node's error messages into their CLI
 * equivalents.
 */
const COMMAND_WORDS: readonly (readonly [http: string | RegExp, command: string])[] = [
  ["use ?from=earliest", "use --from earliest"],
  ["POST /topics to create it", "create it with jangada topics create"],
  ["GET /sessions lists them", "jangada sessions ls lists them"],
  ["DELETE /sessions/:id", "end them with jangada sessions rm"],
  ["GET /cluster lists them", "jangada cluster status lists them"],
  ["GET /delayed lists them", "jangada delayed ls lists them"],
  ["with DELETE /delayed", "with jangada delayed rm"],
  ["?delay=", "--delay"],
  ["?at=", "--at"],
  ["?key=", "--key"],
  // Remove prefixes such as `publish[0]: ` from the node's error message. They appear only because
  // `jangada pub` sends a conditional or recurring message as a transaction with one item.
  ["publish[0]: ", ""],
  ["if[0]: ", ""],
  // A field becomes its flag, but a name that happens to be the same word stays.
  [/(?<!(?:user|users:|issuer|consumer|topic) )"(delay|at|every|cron|zone)"/g, "--$1"],
  ["presence.info", "--info"],
  ["presence.grace", "--grace"],
  ...["event", "last", "since", "presence", "info", "grace", "timeout", "reply", "match", "client"].map(
    (name) => [`?${name}=`, `--${name}`] as const,
  ),
  // Remove the node's advice on authentication, because the CLI appends its own.
  [": send a name and password (curl -u NAME) or a bearer token, or log in on the dashboard", ""],
  [": an administrator can grant it", ""],
  // Remove the node's advice to retry with the same Idempotency-Key. Only `jangada pub` sends such a key, and
  // it prints its own advice, which includes the key.
  ["; ask again with the same Idempotency-Key", ""],
  ["this Idempotency-Key", "this --key"],
];

/**
 * Rewrites a node's error message to use CLI flags and commands. `retryAfterMs` comes from the response's
 * `Retry-After` header.
 */
export function inCommandWords(text: string, retryAfterMs: number | undefined): string {
  const wait = retryAfterMs === undefined ? "in a moment" : `after ${retryAfterMs / 1_000} s`;
  return COMMAND_WORDS.reduce(
    (said, [http, command]) => said.replaceAll(http, command),
    text.replaceAll("after the Retry-After seconds", wait),
  );
}

/**
 * Returns whether a retry may succeed. An unreachable node is retried only if it has responded before,
 * because otherwise the address is probably wrong.
 */
export function isWorthRetrying(failure: unknown, hasResponded: boolean): boolean {
  if (!(failure instanceof ClientFailure)) return false;
  return failure.retryable || (hasResponded && failure.code === "unreachable");
}

const FIRST_WAIT_MS_MAX = 500;
/**
 * The longest `Retry-After` delay that is honoured. A proxy may ask for an hour, which is too long for a
 * waiting user.
 */
const RETRY_AFTER_MS_MAX = 30_000;

/**
 * Returns the delay after failed attempt number `attempt`: the response's `Retry-After`, if any, plus jitter.
 */
export function retryWaitMs(attempt: number, retryAfterMs = 0): number {
  return Math.min(retryAfterMs, RETRY_AFTER_MS_MAX) + fullJitterMs(attempt, FIRST_WAIT_MS_MAX);
}
