/**
 * What an answer, or the lack of one, means for a push. Pure. A reason never quotes the endpoint's body or status text, because
 * error pages repeat the path, which may be secret.
 */
import { type IncomingHttpHeaders, STATUS_CODES } from "node:http";
import type { PushOutcome } from "../../services/consumers/sender.js";
import { RefusedAddress } from "../dial/addresses.js";
import { masked } from "./destination.js";

const CHECK_LOGIN = "; check the login in the address, and the secret that the receiver verifies with";
/** A proxy or a wrong setting gives these to every message. Each has its remedy, if there is one. */
const REFUSALS: ReadonlyMap<number, string> = new Map([
  [401, CHECK_LOGIN],
  [403, CHECK_LOGIN],
  [404, "; check the path of the address"],
  [502, ""],
  [503, ""],
  [504, ""],
]);

/** The three forms of RFC 9110, 5.6.7. The oldest has no zone, and `Date.parse` would take the local one. */
function dateMs(text = ""): number {
  if (!/^(Mon|Tue|Wed|Thu|Fri|Sat|Sun)/.test(text)) return Number.NaN;
  return Date.parse(/:\d\d \d{4}$/.test(text) ? `${text} GMT` : text);
}

/** A date is counted from the answer's own `Date`, so that the two clocks need not agree. */
function retryAfterMs(
  { "retry-after": asked, date }: IncomingHttpHeaders,
  nowMs: number,
): number | undefined {
  if (/^\d+(\.\d+)?$/.test(asked ?? "")) return Math.ceil(1_000 * Number(asked));
  const waitMs = dateMs(asked) - (dateMs(date) || nowMs);
  return Number.isNaN(waitMs) ? undefined : Math.max(0, waitMs);
}

function redirectRemedy(location: string, from: URL): string {
  const target = URL.canParse(location, from.href) ? new URL(location, from) : null;
  const place = target !== null && /^https?:$/.test(target.protocol) ? ` to ${masked(target)}` : "";
  return `${place}, and redirects are not followed; give the consumer the final address`;
}

export function outcomeOfAnswer(
  status: number,
  headers: IncomingHttpHeaders,
  url: URL,
  nowMs: number,
): PushOutcome {
  if (status >= 200 && status < 300) return { kind: "done" };
  const reason = `the endpoint answered ${status} ${STATUS_CODES[status] ?? ""}`.trimEnd();
  if (status === 410) return { kind: "gone", reason: `${reason}; resume the consumer to push again` };
  const askedMs = retryAfterMs(headers, nowMs);
  const asked = askedMs === undefined ? {} : { retryAfterMs: askedMs };
  if (status === 429) return { kind: "down", reason, ...asked };
  const remedy = REFUSALS.get(status);
  if (remedy !== undefined) return { kind: "refused", reason: reason + remedy, ...asked };
  if (status < 300 || status >= 400 || headers.location === undefined)
    return { kind: "failed", reason, ...asked };
  return { kind: "failed", reason: reason + redirectRemedy(headers.location, url) };
}

const DROPPED = /^(ECONNRESET|EPIPE)$/;

const CAUSES: readonly (readonly [code: RegExp, cause: string])[] = [
  [/^(ENOTFOUND|ENODATA)$/, "its name has no address"],
  [/^EAI_/, "the name server gave no answer"],
  [/^ECONNREFUSED$/, "the connection was refused"],
  [/^E(HOST|NET)UNREACH$/, "there is no route to it"],
  [DROPPED, "the connection was closed without an answer"],
  [/^HPE_/, "its answer is not valid HTTP; check the port, and whether it needs https://"],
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

/** For an error before the head of an answer. */
export function outcomeOfError(error: NodeJS.ErrnoException, { host }: URL): PushOutcome {
  const { code, message } = error;
  if (error instanceof RefusedAddress) return { kind: "down", reason: message };
  if (code === "HPE_HEADER_OVERFLOW")
    return { kind: "failed", reason: "the endpoint's answer has too many bytes of headers" };
  const cause = CAUSES.find(([pattern]) => pattern.test(code ?? ""))?.[1] ?? message;
  return {
    kind: DROPPED.test(code ?? "") ? "refused" : "down",
    reason: `cannot push to ${host}: ${cause}${code === undefined ? "" : ` (${code})`}`,
  };
}
