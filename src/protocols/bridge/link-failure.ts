/**
 * Builds the messages that explain why a bridge's connection failed and how to fix it. They contain no
 * secrets, and no text from the remote broker except host names. This module has no side effects.
 */
import type { PeerCertificate } from "node:tls";
import type { BridgeSettings } from "../../services/consumers/bridge/bridge-settings.ts";
import { RefusedAddress } from "../dial/addresses.ts";
import { isEncrypted } from "./address.ts";

const OTHER_ID = "give the bridge another client id (--client-id)";
const OTHER_VERSION = "it does not speak this version of MQTT; let the bridge find one (--protocol auto)";
const CERTIFICATE_FLAGS = "--remote-cert and --remote-key";
/**
 * The CONNACK codes for "bad user name or password" and "not authorized". They are treated alike, because
 * brokers do not distinguish them consistently.
 */
const AUTH_FAILURE_CODES: readonly number[] = [4, 5, 0x86, 0x87];

/**
 * Explanations of the return codes of MQTT 3.1.1 (3.2.2.3) and the reason codes of MQTT 5.0 (2.4). One map
 * holds both, because the codes do not overlap.
 */
const CODES: ReadonlyMap<number, string> = new Map([
  [1, OTHER_VERSION],
  [2, `it does not accept this client id; ${OTHER_ID}`],
  [3, "it is not available now; the bridge tries again"],
  [0x84, OTHER_VERSION],
  [0x85, `it does not accept this client id; ${OTHER_ID}`],
  [0x87, "not authorized; check the credentials and permissions of the bridge's user there"],
  [0x88, "it is not available now; the bridge tries again"],
  [0x89, "it is busy"],
  [0x8a, "it has banned this client; ask its operator"],
  [0x8b, "it is shutting down"],
  [0x8d, "it received nothing for too long; on a slow network, raise --keep-alive"],
  [0x8e, `another client has connected with the same id; stop that one, or ${OTHER_ID}`],
  [0x90, "it does not accept the topic; check the bridge's prefix"],
  [0x95, "the message is too large for it; raise its limit"],
  [0x97, "it has no capacity now, or the message is above one of its limits"],
  [0x96, "the rate of messages is too high for it; set --max-rate"],
  [0x98, "its operator has ended the connection"],
  [0x99, "the payload does not have the format that it declares"],
  [0x9c, "it asks for another server; give the bridge that address"],
  [0x9d, "it has moved; give the bridge its new address"],
  [0x9f, "too many clients are connecting"],
]);

export function describeReasonCode(code: number, words = CODES.get(code) ?? "its log may say why"): string {
  return `${words} (code 0x${code.toString(16).padStart(2, "0")})`;
}

/** Returns an explanation and a remedy for the error code in the remote broker's CONNACK. */
export function causeOfRefusal(code: number, { username, password, cert }: BridgeSettings): string {
  if (!AUTH_FAILURE_CODES.includes(code)) return describeReasonCode(code);
  const flags = "--remote-user and --remote-password-file";
  if (username + password !== "") {
    const credentials = `user ${JSON.stringify(username.slice(0, 64))} ${password === "" ? "without a" : "with this"} password`;
    return describeReasonCode(
      code,
      `it does not accept ${credentials}; correct ${flags}, or allow the user there`,
    );
  }
  if (cert === "") return describeReasonCode(code, `it requires credentials; set them with ${flags}`);
  return describeReasonCode(
    code,
    `the client certificate alone does not authenticate the bridge; allow its name there, or add ${flags}`,
  );
}

export function reasonOfRefusedMessage(code: number): string {
  const words =
    code === 0x87
      ? "not authorized; let the bridge's user write this topic there (code 0x87)"
      : describeReasonCode(code);
  return `the other broker refused the message: ${words}`;
}

const CAUSES: readonly (readonly [code: RegExp, cause: string])[] = [
  [/^(ENOTFOUND|ENODATA)$/, "its name has no address; check the host in the bridge's address"],
  [/^EAI_/, "the name server did not respond; check the host in the bridge's address, and this node's DNS"],
  [/^ECONNREFUSED$/, "the connection was refused; check the host and the port, and that the broker runs"],
  [/^E(HOST|NET)UNREACH$/, "there is no route to it; check the host, and this node's network"],
  [/^CERT_HAS_EXPIRED$/, "its TLS certificate has expired; have it renewed, or check this node's clock"],
  [/^CERT_NOT_YET_VALID$/, "its TLS certificate is not valid yet; check this node's clock"],
  [
    /SELF_SIGNED|^UNABLE_TO_|^CERT_SIGNATURE_FAILURE$/,
    "its TLS certificate is not trusted; give the bridge the authority that signed it with --remote-ca",
  ],
  [
    /^ERR_SSL_(WRONG_VERSION|PACKET_LENGTH)/,
    "it does not speak TLS; check the port, or use mqtt:// or ws://",
  ],
  [
    /^ERR_SSL_.*CERTIFICATE_REQUIRED/,
    `it asks for a client certificate; give the bridge one with ${CERTIFICATE_FLAGS}`,
  ],
  [
    /^ERR_SSL_.*(UNKNOWN_CA|BAD_CERTIFICATE|CERTIFICATE_(UNKNOWN|EXPIRED|REVOKED)|DECRYPT_ERROR)/,
    `it does not accept the client certificate; give a valid one from an authority that it trusts with ${CERTIFICATE_FLAGS}`,
  ],
  [/^ERR_SSL_.*NO_APPLICATION_PROTOCOL/, "it does not know the bridge's ALPN name; correct or remove --alpn"],
  [
    /^ERR_SSL_|^EPROTO$/,
    "the TLS handshake failed; check the port, and whether it needs a client certificate",
  ],
];

/**
 * Explains a TLS host name mismatch, listing the names in the certificate. The remote broker controls these
 * names, so only those made of host name characters are included.
 */
function causeOfWrongName(error: Error, url: URL): string {
  const { subjectaltname = "", subject } = (error as { cert?: Partial<PeerCertificate> }).cert ?? {};
  const listed = subjectaltname.split(", ").map((entry) => entry.replace(/^(DNS|IP Address):/, ""));
  const names = (subjectaltname === "" ? [String(subject?.CN ?? "")] : listed).filter((name) =>
    /^[\w*.:-]{1,64}$/.test(name),
  );
  const whose = names.slice(0, 3).join(", ") || "another name";
  return `its TLS certificate is for ${whose}, not for ${url.hostname}; use that name in the address, or set --no-verify-hostname`;
}

function causeOfStatus(status: string): string {
  const remedy = /^40[13]$/.test(status)
    ? "check the token in the address, and the rules of a proxy in front of the broker"
    : "check the path of the address, which is often /mqtt";
  return `it responded to the WebSocket request with ${status}; ${remedy}`;
}

/**
 * The URL schemes to suggest when the remote port closes the connection, keyed by the scheme that was tried.
 */
const OTHER_SCHEMES: Readonly<Record<string, string>> = {
  "mqtt:": "mqtts:// if it has TLS, or ws:// if it speaks HTTP",
  "ws:": "wss:// if it has TLS, or mqtt:// if it has no WebSocket",
  "mqtts:": "mqtt:// if it has no TLS, or wss:// if it speaks HTTPS",
  "wss:": "ws:// if it has no TLS, or mqtts:// if it has no WebSocket",
};

/**
 * Explains why a connection ended before CONNACK. `error` is `null` if the connection closed without an
 * error.
 */
export function causeOfError(
  error: NodeJS.ErrnoException | null,
  url: URL,
  { cert }: BridgeSettings,
): string {
  if (error instanceof RefusedAddress) return error.message;
  // Report a `TypeError` as a local bug, so that it is not blamed on the remote broker.
  if (error instanceof TypeError)
    return `this node has failed (${error.message}); please report that as a bug`;
  const code = typeof error?.code === "string" ? error.code : "";
  const message = error?.message ?? "";
  if (error !== null && code === "ERR_TLS_CERT_ALTNAME_INVALID") return causeOfWrongName(error, url);
  const known = CAUSES.find(([pattern]) => pattern.test(code))?.[1];
  if (known !== undefined) return `${known} (${code})`;
  const status = /^Unexpected server response: (\d+)/.exec(message)?.[1];
  if (status !== undefined) return causeOfStatus(status);
  if (code === "" && / within /.test(message)) return `${message}; check the host, the port and the firewall`;
  if (message.includes("before secure TLS connection"))
    return `it closed the connection during the TLS handshake; check the port, and use ${url.protocol.replace("s:", ":")}// if it has no TLS`;
  const remedy = `check the port, and use ${OTHER_SCHEMES[url.protocol]}`;
  const closed = `it closed the connection, or did not respond in MQTT; ${remedy}`;
  if (!isEncrypted(url.href)) return closed;
  return `${closed}. It may also ${cert === "" ? "need a" : "refuse the"} client certificate (${CERTIFICATE_FLAGS})`;
}
