/** Turns HTTP and connection errors into a `ClientFailure`. */

import { NEVER_ARRIVED } from "../../../clients/js/src/unreached.js";
import { ClientFailure } from "../base/failure.js";
import { oneLine } from "../base/output.js";
import { tlsCause } from "../tls/tls-failure.js";
import { withRemedy } from "./identity.js";
import { inCommandWords } from "./wording.js";

/** Codes of Node's HTTP parser. */
const NOT_HTTP = /^HPE_/;

/** Converts an error of `fetch` or of reading a body. An abort is returned unchanged. */
export function connectionFailure(thrown: unknown, url: URL): unknown {
  if (!(thrown instanceof Error) || thrown.name === "AbortError") return thrown;
  const cause = thrown.cause instanceof Error ? thrown.cause : thrown;
  const code = "code" in cause ? String(cause.code) : "";
  if (NEVER_ARRIVED.has(code)) {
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
  if (cause.message === "bad port")
    return new ClientFailure(
      "unreachable",
      `HTTP clients refuse the port of ${url.origin}: --http-port moves the node`,
    );
  const reason = code === "" ? cause.message : code;
  const hint = url.port === "8883" ? ": that is MQTT's port; HTTPS is on 8443 by default" : "";
  return new ClientFailure("connection_lost", `the connection to ${url.origin} broke (${reason})${hint}`, {
    retryable: true,
  });
}

/** 429 and 503 invite a retry (RFC 6585, 4; RFC 9110, 15.6.4); 502 and 504 leave the outcome unknown. */
const RETRYABLE_STATUSES: ReadonlySet<number> = new Set([429, 502, 503, 504]);

/** A node's refusal as a failure with the node's code. */
export async function problemOf(response: Response): Promise<ClientFailure> {
  const retryable = RETRYABLE_STATUSES.has(response.status);
  const seconds = Number(response.headers.get("retry-after") ?? Number.NaN);
  const retryAfterMs = Number.isFinite(seconds) && seconds >= 0 ? seconds * 1_000 : undefined;
  const text = await response.text().catch(() => "");
  const { code, detail = statusDetail(response) } = problemIn(text);
  const message = oneLine(inCommandWords(detail, retryAfterMs));
  return withRemedy(
    new ClientFailure(code ?? `http_${response.status}`, message, { retryable, retryAfterMs }),
  );
}

function statusDetail({ status, statusText, headers }: Response): string {
  const place = headers.get("location");
  return `the node answered ${status} ${statusText}${place === null ? "" : `: it is at ${place}`}`;
}

/** Reads problem+json (RFC 9457) as far as it is there. */
function problemIn(text: string): { readonly code?: string; readonly detail?: string } {
  let body: unknown;
  try {
    body = JSON.parse(text);
  } catch {
    return {};
  }
  if (typeof body !== "object" || body === null) return {};
  const code = "code" in body && typeof body.code === "string" ? { code: body.code } : {};
  const detail = "detail" in body && typeof body.detail === "string" ? { detail: body.detail } : {};
  return { ...code, ...detail };
}
