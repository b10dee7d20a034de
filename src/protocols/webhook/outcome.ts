/** Classifies a webhook's response or network error as a delivery outcome. */
import { type IncomingHttpHeaders, STATUS_CODES } from "node:http";
import { type Preset, presetOfAddress } from "../../base/texts/notification-presets.ts";
import type { PushOutcome } from "../../services/consumers/sender.ts";
import { RefusedAddress } from "../dial/addresses.ts";
import { masked } from "./destination.ts";
import { errorTextOf } from "./error-text.ts";

const CHECK_CREDENTIALS =
  "; check the credentials in the address, and the secret that the receiver verifies with";
/**
 * The webhook response statuses that point to a proxy error or a misconfiguration, rather than to one bad
 * message. Each maps to a hint for the operator, which is appended to the error text.
 */
const REFUSALS: ReadonlyMap<number, string> = new Map([
  [401, CHECK_CREDENTIALS],
  [403, CHECK_CREDENTIALS],
  [404, "; check the path of the address"],
  [502, ""],
  [503, ""],
  [504, ""],
]);

/**
 * Parses an HTTP date in any of the three formats of RFC 9110, 5.6.7, or returns `NaN`. GMT is appended to
 * the format without a zone, because `Date.parse` would assume local time.
 */
function dateMs(text = ""): number {
  if (!/^(Mon|Tue|Wed|Thu|Fri|Sat|Sun)/.test(text)) return Number.NaN;
  return Date.parse(/:\d\d \d{4}$/.test(text) ? `${text} GMT` : text);
}

/**
 * Returns the delay that `Retry-After` requests, if any. A date is measured from the response's own `Date`
 * header, so that clock skew does not matter.
 */
function retryAfterMs(
  { "retry-after": asked, date }: IncomingHttpHeaders,
  nowMs: number,
): number | undefined {
  if (/^\d+(\.\d+)?$/.test(asked ?? "")) return Math.ceil(1_000 * Number(asked));
  const waitMs = dateMs(asked) - (dateMs(date) || nowMs);
  return Number.isNaN(waitMs) ? undefined : Math.max(0, waitMs);
}

/**
 * The maximum delay that a webhook without a preset accepts from `retry_after` in a response body. The value
 * is read as seconds, but some APIs mean milliseconds, so a larger one is left to the usual backoff.
 */
const PLAIN_BODY_DELAY_MS_MAX = 60_000;

/** Returns the delay that `retry_after` requests in a JSON body, as Discord and Telegram send it. */
function retryAfterMsInBody(body: string, url: URL, preset: Preset | undefined): number | undefined {
  const seconds = /"retry_after"\s*:\s*(\d+(?:\.\d+)?)/.exec(body)?.[1];
  if (seconds === undefined) return undefined;
  const delayMs = Math.ceil(1_000 * Number(seconds));
  if (preset !== undefined || delayMs <= PLAIN_BODY_DELAY_MS_MAX) return delayMs;
  // The notification services are known to mean seconds.
  return isFromService(url, body) ? PLAIN_BODY_DELAY_MS_MAX : undefined;
}

function redirectRemedy(location: string, from: URL): string {
  const target = URL.canParse(location, from.href) ? new URL(location, from) : null;
  const place = target !== null && /^https?:$/.test(target.protocol) ? ` to ${masked(target)}` : "";
  return `${place}, and redirects are not followed; give the consumer the final address`;
}

/**
 * Returns whether the response comes from a notification service, although the webhook has no preset. A
 * self-hosted ntfy is recognized by its error code for a failed login.
 */
function isFromService(url: URL, body: string): boolean {
  return presetOfAddress(url.origin) !== null || /^\{"code":40101,/.test(body);
}

interface ResponseDetails {
  /** The start of the response's body. */
  readonly body?: string;
  readonly preset?: Preset | undefined;
  /** The texts to mask where the body is quoted. Without them, it is not quoted. */
  readonly secrets?: () => readonly string[];
}

export function outcomeOfResponse(
  status: number,
  headers: IncomingHttpHeaders,
  url: URL,
  nowMs: number,
  details: ResponseDetails = {},
): PushOutcome {
  if (status >= 200 && status < 300) return { kind: "done" };
  const { body = "", secrets } = details;
  const failure = failureOf(status, headers, url, nowMs, details);
  const said = secrets === undefined ? "" : errorTextOf(body, secrets());
  if (said === "" || said.toLowerCase() === STATUS_CODES[status]?.toLowerCase()) return failure;
  return { ...failure, reason: `${failure.reason} (it said: "${said}")` };
}

/** Classifies an error response. The reason never quotes the status text, which may echo a secret. */
function failureOf(
  status: number,
  headers: IncomingHttpHeaders,
  url: URL,
  nowMs: number,
  { body = "", preset }: ResponseDetails,
): Exclude<PushOutcome, { kind: "done" }> {
  const reason =
    `${preset?.label ?? "the endpoint"} answered ${status} ${STATUS_CODES[status] ?? ""}`.trimEnd();
  const response = `${status} ${body}`;
  const [pattern, template] = preset?.errors.find(([pattern]) => pattern.test(response)) ?? [];
  const explanation = template?.replace("$1", pattern?.exec(response)?.[1] ?? "");
  const explained = explanation && `${reason}: ${explanation}`;
  if (status === 410)
    return { kind: "gone", reason: explained ?? `${reason}; resume the consumer to push again` };
  const askedMs =
    retryAfterMs(headers, nowMs) ?? (status === 429 ? retryAfterMsInBody(body, url, preset) : undefined);
  const asked = askedMs === undefined ? {} : { retryAfterMs: askedMs };
  if (status === 429) return { kind: "down", reason: explained ?? reason, isRateLimited: true, ...asked };
  if (explained !== undefined) return { kind: "refused", reason: explained, isDenied: true, ...asked };
  // Another receiver may return 401 for some messages only, so the others must still be tried.
  if (status === 401 && preset === undefined && isFromService(url, body))
    return { kind: "down", reason: `${reason}; check the credentials`, ...asked };
  const remedy = REFUSALS.get(status);
  // A 403 that the preset does not explain may come from a firewall, which denies only some texts.
  const denied = preset !== undefined && (status === 401 || status === 404) && { isDenied: true };
  if (remedy !== undefined) return { kind: "refused", reason: reason + remedy, ...denied, ...asked };
  if (status < 300 || status >= 400 || headers.location === undefined)
    return { kind: "failed", reason, ...asked };
  return { kind: "failed", reason: reason + redirectRemedy(headers.location, url) };
}

const DROPPED = /^(ECONNRESET|EPIPE)$/;

const CAUSES: readonly (readonly [code: RegExp, cause: string])[] = [
  [/^(ENOTFOUND|ENODATA)$/, "its name has no address"],
  [/^EAI_/, "the name server did not respond"],
  [/^ECONNREFUSED$/, "the connection was refused"],
  [/^E(HOST|NET)UNREACH$/, "there is no route to it"],
  [DROPPED, "the connection was closed without a response"],
  [/^HPE_/, "its response is not valid HTTP; check the port, and whether it needs https://"],
  [/^CERT_HAS_EXPIRED$/, "its TLS certificate has expired"],
  [/^ERR_TLS_CERT_ALTNAME_INVALID$/, "its TLS certificate is for another name"],
  [
    /SELF_SIGNED|^UNABLE_TO_/,
    "its TLS certificate is not trusted; for a private CA, start every node with NODE_EXTRA_CA_CERTS=ca.pem",
  ],
  [/^ERR_SSL_(WRONG_VERSION|PACKET_LENGTH)/, "it does not speak TLS; check the port, or use http://"],
  [/^ERR_SSL_.*CERTIFICATE_REQUIRED/, "it asks for a TLS client certificate, and pushes have none"],
  [/^ERR_SSL_|^EPROTO$/, "the TLS handshake failed"],
];

/** Returns the delivery outcome for an error that occurred before the response headers were received. */
export function outcomeOfError(error: NodeJS.ErrnoException, { host }: URL): PushOutcome {
  const { code, message } = error;
  if (error instanceof RefusedAddress) return { kind: "down", reason: message };
  if (code === "HPE_HEADER_OVERFLOW")
    return { kind: "failed", reason: "the endpoint's response has too many bytes of headers" };
  const cause = CAUSES.find(([pattern]) => pattern.test(code ?? ""))?.[1] ?? message;
  return {
    kind: DROPPED.test(code ?? "") ? "refused" : "down",
    reason: `cannot push to ${host}: ${cause}${code === undefined ? "" : ` (${code})`}`,
  };
}
