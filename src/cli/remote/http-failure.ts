/** Turns HTTP and connection errors into a `ClientFailure` in the words of the command line, and says when to try again. */

import {
  hasCode,
  NEVER_ARRIVED,
  problemIn,
  RETRYABLE_STATUSES,
  retryAfterMsIn,
} from "../../../clients/js/src/errors.js";
import { fullJitterMs } from "../../../clients/js/src/retry.js";
import { type HttpAnswer, SilenceError, textOf } from "../../base/runtime/http-request.js";
import { ClientFailure } from "../base/failure.js";
import { oneLine } from "../base/output.js";
import { tlsCause } from "../tls/tls-failure.js";
import { withRemedy } from "./identity.js";

/** Codes of Node's HTTP parser. */
const NOT_HTTP = /^HPE_/;

/** Converts an error of a request or of reading its answer. An abort is returned unchanged. */
export function connectionFailure(thrown: unknown, url: URL): unknown {
  if (!(thrown instanceof Error) || thrown.name === "AbortError") return thrown;
  if (thrown instanceof SilenceError) return silenceOf(url);
  const cause: NodeJS.ErrnoException = thrown;
  const { code = "", syscall } = cause;
  // A name with several addresses fails with an `AggregateError` when none of them can be reached.
  if (NEVER_ARRIVED.has(code) || syscall === "connect" || cause instanceof AggregateError) {
    return new ClientFailure(
      "unreachable",
      `no node answers at ${url.origin} (${code}): it does not run there, or is still starting; --url names another`,
    );
  }
  // Nothing was sent, and another try ends the same.
  const ofTls = tlsCause(cause);
  if (ofTls !== undefined) {
    return new ClientFailure("unreachable", `TLS with ${url.origin} failed (${code}): ${ofTls}`);
  }
  if (NOT_HTTP.test(code))
    return new ClientFailure("bad_answer", `what answers at ${url.origin} does not speak HTTP (${code})`);
  const reason = code === "" ? cause.message : code;
  const hint = url.port === "8883" ? ": that is MQTT's port; HTTPS is on 8443 by default" : "";
  return new ClientFailure("connection_lost", `the connection to ${url.origin} broke (${reason})${hint}`, {
    retryable: true,
  });
}

/** The failure of a node that does not answer in time. */
export function silenceOf({ origin }: URL): ClientFailure {
  const said = `${origin} accepts connections, but the node there does not answer; is it stopped, or overloaded?`;
  return new ClientFailure("no_answer", said, { retryable: true });
}

/** A node's refusal as a failure with the node's code. Throws `SilenceError`. */
export async function problemOf({ head, body }: HttpAnswer): Promise<ClientFailure> {
  const { statusCode = 0, statusMessage, headers } = head;
  const text = await textOf(body).catch((error: unknown) => {
    if (error instanceof SilenceError) throw error;
    return "";
  });
  const place = headers.location === undefined ? "" : `: it is at ${headers.location}`;
  const { code = `http_${statusCode}`, detail = `the node answered ${statusCode} ${statusMessage}${place}` } =
    problemIn(text);
  const retryAfterMs = retryAfterMsIn(headers["retry-after"]);
  const retryable = RETRYABLE_STATUSES.has(statusCode);
  return withRemedy(
    new ClientFailure(code, oneLine(inCommandWords(detail, retryAfterMs)), { retryable, retryAfterMs }),
  );
}

/** The routes that older nodes lack, with their name in a message. The first match counts. */
const LATER_ROUTES: readonly (readonly [path: RegExp, feature: string])[] = [
  [/^consumers/, "consumers"],
  [/^delayed\/all/, "`delayed clear`"],
  [/^delayed/, "delays"],
  [/^presence/, "presence"],
  [/^retention/, "retention rules"],
  [/^(topic\/|topics\/[^/]+\/)?series/, "series"],
  [/^tickets/, "tickets"],
];

export function missingFeature({ origin }: URL, feature: string, remedy = "upgrade it"): ClientFailure {
  return new ClientFailure("not_found", `the node at ${origin} has no ${feature}: ${remedy}, or check --url`);
}

/** Gives the `not_found` of a route that older nodes lack its remedy. Any other failure is returned unchanged. */
export function withUpgradeAdvice(failure: unknown, base: URL, path: string): unknown {
  if (!hasCode(failure, "not_found")) return failure;
  if (/^(access|damage|erasure|retained)/.test(path))
    return missingFeature(base, `/${path}`, "upgrade it to a release with users");
  const feature = LATER_ROUTES.find(([pattern]) => pattern.test(path))?.[1];
  return feature === undefined ? failure : missingFeature(base, feature);
}

/** Headers, queries and routes in error texts, with their command-line equivalents. */
const COMMAND_WORDS: readonly (readonly [http: string, command: string])[] = [
  ["ask for ?consistency=local", "ask with --local"],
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
  // `pub` sends a condition or a schedule as a transaction of one message.
  ["publish[0]: ", ""],
  ["if[0]: ", ""],
  ...["delay", "at", "every", "cron", "zone"].map((name) => [`"${name}"`, `--${name}`] as const),
  ["presence.info", "--info"],
  ["presence.grace", "--grace"],
  ...["event", "last", "since", "presence", "info", "grace", "timeout", "reply", "match", "client"].map(
    (name) => [`?${name}=`, `--${name}`] as const,
  ),
  // The command adds a remedy of its own.
  [": send a name and password (curl -u NAME) or a bearer token, or log in on the dashboard", ""],
  [": an administrator can grant it", ""],
  // Only `pub` has a key, and names it.
  ["; ask again with the same Idempotency-Key", ""],
  ["this Idempotency-Key", "this --key"],
];

/** `retryAfterMs` is from the answer's `Retry-After`. */
export function inCommandWords(text: string, retryAfterMs: number | undefined): string {
  const wait = retryAfterMs === undefined ? "in a moment" : `after ${retryAfterMs / 1_000} s`;
  return COMMAND_WORDS.reduce(
    (said, [http, command]) => said.replaceAll(http, command),
    text.replaceAll("after the Retry-After seconds", wait),
  );
}

/**
 * Whether a retry may succeed. If the node `hasAnswered` before, an unreachable node is down; otherwise its address is
 * probably wrong.
 */
export function isWorthRetrying(failure: unknown, hasAnswered: boolean): boolean {
  if (!(failure instanceof ClientFailure)) return false;
  return failure.retryable || (hasAnswered && failure.code === "unreachable");
}

const FIRST_WAIT_MS_MAX = 500;
/** A proxy may ask for an hour, and a user is waiting. */
const RETRY_AFTER_MS_MAX = 30_000;

/** The wait after failed attempt number `attempt`: the answer's `Retry-After`, if any, plus jitter. */
export function retryWaitMs(attempt: number, retryAfterMs = 0): number {
  return Math.min(retryAfterMs, RETRY_AFTER_MS_MAX) + fullJitterMs(attempt, FIRST_WAIT_MS_MAX);
}
