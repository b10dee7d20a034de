/** The login of this run: its credentials for HTTP and MQTT, and the remedy when a node refuses them. */

import { resolve } from "node:path";
import querystring from "node:querystring";
import type { IClientOptions, Packet } from "mqtt";
import { ClientFailure } from "../base/failure.js";
import { clientTls } from "../tls/client-tls.js";
import { localSecretFor } from "./local-nodes.js";

export type Identity =
  | { readonly by: "password"; readonly user: string; readonly password: string }
  | { readonly by: "token"; readonly token: string }
  /** The address has the proof. */
  | { readonly by: "ticket" }
  /** The secret of the node that is asked, if the directory has it; else no login. */
  | { readonly by: "directory"; readonly directory: string };

let identity: Identity | undefined;

/** Every request from now on is made with this login. */
export function actAs(chosen: Identity): void {
  identity = chosen;
}

export interface Proof {
  /** The address to connect to, without a name and a password. */
  readonly url: URL;
  readonly headers: Readonly<Record<string, string>>;
  /** Both are `undefined` without a login. */
  readonly mqtt: { readonly username: string | undefined; readonly password: string | undefined };
  readonly isLocal: boolean;
}

/** A name and a password within the address come first: a proxy may ask for them, and HTTP has one header for both. */
export function proofFor(asked: URL): Proof {
  const url = new URL(asked);
  url.username = "";
  url.password = "";
  if (asked.username !== "" || asked.password !== "") {
    // As curl has it: a % that escapes nothing stands for itself.
    return basic(url, querystring.unescape(asked.username), querystring.unescape(asked.password));
  }
  if (identity?.by === "password") return basic(url, identity.user, identity.password);
  if (identity?.by === "token") return bearer(url, identity.token);
  const local = identity?.by === "directory" ? localSecretFor(identity.directory, url) : undefined;
  if (local === undefined)
    return { url, headers: {}, mqtt: { username: undefined, password: undefined }, isLocal: false };
  url.host = local.host;
  return { ...bearer(url, local.secret), isLocal: true };
}

/** RFC 7617. */
function basic(url: URL, username: string, password: string): Proof {
  const authorization = `Basic ${Buffer.from(`${username}:${password}`).toString("base64")}`;
  return { url, headers: { authorization }, mqtt: { username, password }, isLocal: false };
}

/** The MQTT library sends no password without a name; the node ignores the name beside a token. */
function bearer(url: URL, password: string): Proof {
  const headers = { authorization: `Bearer ${password}` };
  return { url, headers, mqtt: { username: "jangada-cli", password }, isLocal: false };
}

const REFUSALS: ReadonlySet<string> = new Set(["login_required", "login_failed", "not_authorized"]);

/** Whether a node refused for want of a login or a right. */
export function isRefusal(failure: unknown): failure is ClientFailure {
  return failure instanceof ClientFailure && REFUSALS.has(failure.code);
}

/** A refusal with the user's next step; any other failure as it is. */
export function withRemedy(failure: ClientFailure): ClientFailure {
  if (!REFUSALS.has(failure.code)) return failure;
  return new ClientFailure(failure.code, `${failure.message}; ${remedyOf(failure.code)}`);
}

function remedyOf(code: string): string {
  if (identity?.by === "ticket") return "jangada ticket makes one";
  if (code === "not_authorized")
    return "an administrator gives rights with jangada grant and jangada user join";
  if (identity?.by === "password")
    return `check the password of ${identity.user}; an administrator sets a new one with jangada user passwd`;
  if (identity?.by === "token") return "check JANGADA_TOKEN, or get a new token";
  if (clientTls().hasCertificate)
    return "check that the certificate of --cert is from the node's --tls-client-ca, and that its user is not blocked and has no password";
  const looked =
    identity === undefined ? "" : ` (its secret is not readable in ${resolve(identity.directory)})`;
  return `log in with --user NAME or JANGADA_TOKEN, or name the node's --data-dir${looked}`;
}

/** Reason codes of MQTT 5.0 (2.4) after which another try ends the same. */
const BAD_PASSWORD = 0x86;
const NOT_AUTHORIZED = 0x87;

/** The failure for a CONNACK or a SUBACK with such a code. `what` describes the client's request. */
export function mqttRefusal(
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
  if (codes.includes(BAD_PASSWORD)) return refusal("login_failed", "the login");
  return codes.includes(NOT_AUTHORIZED) ? refusal("not_authorized", what) : undefined;
}
