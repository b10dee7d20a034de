/**
 * Holds the running command's credentials, applies them to HTTP and MQTT connections, and suggests remedies
 * when a node rejects them.
 */

import { userInfo } from "node:os";
import { resolve } from "node:path";
import querystring from "node:querystring";
import type { IClientOptions, Packet } from "mqtt";
import { DENY_RULE_APPLIES } from "../../base/access/refusal-cause.ts";
import { OS_USER_HEADER } from "../../services/security/local-secret.ts";
import { ClientFailure } from "../base/failure.ts";
import { clientTls } from "../tls/client-tls.ts";
import { localSecretFor } from "./local-nodes.ts";

export type CliCredentials =
  | { readonly by: "password"; readonly user: string; readonly password: string }
  | { readonly by: "token"; readonly token: string }
  /** Adds no credentials, because the request's URL is already signed (see `jangada ticket`). */
  | { readonly by: "ticket" }
  /**
   * Authenticates with the administrator secret that a running node writes to its data directory,
   * `directory`. Connects anonymously if there is no such secret.
   */
  | { readonly by: "directory"; readonly directory: string };

let identity: CliCredentials | undefined;

/** Sets the credentials for all subsequent requests. */
export function actAs(chosen: CliCredentials): void {
  identity = chosen;
}

export interface ConnectionCredentials {
  /** The URL to connect to, with any user name and password removed. */
  readonly url: URL;
  readonly headers: Readonly<Record<string, string>>;
  /** The credentials for an MQTT CONNECT. Both fields are `undefined` for an anonymous client. */
  readonly mqtt: { readonly username: string | undefined; readonly password: string | undefined };
  readonly isLocal: boolean;
}

/**
 * Returns the HTTP and MQTT credentials for connecting to the URL `asked`. If the URL contains a user name
 * and password, for example for a proxy, they replace the CLI's configured credentials. Both cannot be sent,
 * because a request has only one Authorization header.
 */
export function credentialsFor(asked: URL): ConnectionCredentials {
  const url = new URL(asked);
  url.username = "";
  url.password = "";
  if (asked.username !== "" || asked.password !== "") {
    // Decode leniently, as curl does: a `%` that does not start an escape sequence is kept.
    return basic(url, querystring.unescape(asked.username), querystring.unescape(asked.password));
  }
  if (identity?.by === "password") return basic(url, identity.user, identity.password);
  if (identity?.by === "token") return bearer(url, identity.token);
  const local = identity?.by === "directory" ? localSecretFor(identity.directory, url) : undefined;
  if (local === undefined)
    return { url, headers: {}, mqtt: { username: undefined, password: undefined }, isLocal: false };
  url.host = local.host;
  const { headers, mqtt } = bearer(url, local.secret);
  return {
    url,
    headers: { ...headers, [OS_USER_HEADER]: encodeURIComponent(osUser()) },
    mqtt,
    isLocal: true,
  };
}

/** Returns the account that invoked sudo or doas, or else the one that runs this process. */
function osUser(): string {
  try {
    return process.env["SUDO_USER"] || process.env["DOAS_USER"] || userInfo().username;
  } catch {
    // A container may run with a user id that has no entry in /etc/passwd.
    return String(process.getuid?.() ?? "");
  }
}

/**
 * Returns credentials for HTTP Basic authentication (RFC 7617), and the same user name and password for MQTT.
 */
function basic(url: URL, username: string, password: string): ConnectionCredentials {
  const authorization = `Basic ${Buffer.from(`${username}:${password}`).toString("base64")}`;
  return { url, headers: { authorization }, mqtt: { username, password }, isLocal: false };
}

/**
 * Returns credentials for a bearer token. MQTT gets a placeholder user name, which the node ignores, because
 * the MQTT library sends no password without one.
 */
function bearer(url: URL, password: string): ConnectionCredentials {
  const headers = { authorization: `Bearer ${password}` };
  return { url, headers, mqtt: { username: "jangada-cli", password }, isLocal: false };
}

const REFUSALS: ReadonlySet<string> = new Set(["login_required", "login_failed", "not_authorized"]);

/** Returns whether `failure` is an authentication or authorization error. */
export function isAuthFailure(failure: unknown): failure is ClientFailure {
  return failure instanceof ClientFailure && REFUSALS.has(failure.code);
}

/** Appends advice to an authentication or authorization error. Other failures are returned unchanged. */
export function withRemedy(failure: ClientFailure): ClientFailure {
  if (!REFUSALS.has(failure.code)) return failure;
  return new ClientFailure(failure.code, `${failure.message}; ${remedyOf(failure)}`);
}

function remedyOf({ code, message }: ClientFailure): string {
  if (identity?.by === "ticket") return "jangada ticket makes one";
  if (code === "not_authorized" && message.includes(DENY_RULE_APPLIES))
    return "an administrator sees the cause with jangada access why";
  if (code === "not_authorized")
    return "an administrator gives permissions with jangada grant and jangada user join";
  if (identity?.by === "password")
    return `check the password of ${identity.user}; an administrator sets a new one with jangada user passwd`;
  if (identity?.by === "token") return "check JANGADA_TOKEN, or get a new token";
  if (clientTls().hasCertificate)
    return "check that the certificate of --cert is from the node's --tls-client-ca, and that its user is not blocked and has no password";
  const looked =
    identity === undefined ? "" : ` (its secret is not readable in ${resolve(identity.directory)})`;
  return `log in with --user NAME, JANGADA_USER or JANGADA_TOKEN, or name the node's --data-dir${looked}`;
}

/**
 * The MQTT 5.0 reason codes (section 2.4) for failed authentication and authorization. Retrying does not help
 * with either.
 */
const BAD_PASSWORD = 0x86;
const NOT_AUTHORIZED = 0x87;

/**
 * Returns a `ClientFailure` if `packet` is a CONNACK or SUBACK that reports an authentication or
 * authorization error. `what` names the denied action in the message.
 */
export function mqttAuthFailure(
  packet: Packet,
  what: string,
  { password }: IClientOptions,
): ClientFailure | undefined {
  const codes: readonly unknown[] =
    packet.cmd === "connack" ? [packet.reasonCode] : packet.cmd === "suback" ? packet.granted : [];
  const refusal = (code: string, of: string): ClientFailure =>
    withRemedy(
      new ClientFailure(
        password === undefined && !clientTls().hasCertificate ? "login_required" : code,
        `the node refuses ${of}`,
      ),
    );
  if (codes.includes(BAD_PASSWORD)) return refusal("login_failed", "the credentials");
  return codes.includes(NOT_AUTHORIZED) ? refusal("not_authorized", what) : undefined;
}
