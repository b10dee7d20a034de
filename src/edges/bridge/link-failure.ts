/** Why a bridge's connection has failed, with the remedy. Pure. No reason holds a secret or a text of the other broker. */
import type { BridgeSettings } from "../../consumers/bridge/bridge-settings.js";
import { RefusedAddress } from "../webhook/addresses.js";

const CHECK_LOGIN = "check the bridge's user name and password, or its client certificate";
const OTHER_ID = "give the bridge another client id";

/** The return codes of MQTT 3.1.1 (3.2.2.3) and the reason codes of MQTT 5.0 (2.4), which do not overlap. */
const CODES: ReadonlyMap<number, string> = new Map([
  [1, "it does not speak this version of MQTT; set the bridge's protocol to auto"],
  [2, `it does not take this client id; ${OTHER_ID}`],
  [3, "it is not available now"],
  [4, `the user name or the password is wrong; ${CHECK_LOGIN}`],
  [5, `not authorized; ${CHECK_LOGIN}`],
  [0x84, "it does not speak this version of MQTT; set the bridge's protocol to auto"],
  [0x85, `it does not take this client id; ${OTHER_ID}`],
  [0x86, `the user name or the password is wrong; ${CHECK_LOGIN}`],
  [0x87, `not authorized; ${CHECK_LOGIN}, and its rights there`],
  [0x88, "it is not available now"],
  [0x89, "it is busy"],
  [0x8a, "it has banned this client; ask its operator"],
  [0x8b, "it is shutting down"],
  [0x8d, "it heard nothing for too long; on a slow line, raise the bridge's keep-alive"],
  [0x8e, `another client has connected with the same id; stop that one, or ${OTHER_ID}`],
  [0x90, "it does not take the topic; check the bridge's prefix"],
  [0x95, "the message is too large for it; raise its limit"],
  [0x96, "the rate of messages is too high for it; lower the bridge's maxOpen"],
  [0x97, "it has no room now, or the message is above one of its limits"],
  [0x98, "its operator has ended the connection"],
  [0x99, "the payload does not have the format that it declares"],
  [0x9c, "it asks for another server; give the bridge that address"],
  [0x9d, "it has moved; give the bridge its new address"],
  [0x9f, "too many clients are connecting"],
]);

export function wordsOfCode(code: number): string {
  const number = `code 0x${code.toString(16).padStart(2, "0")}`;
  return `${CODES.get(code) ?? "its log may say why"} (${number})`;
}

export function reasonOfRefusedMessage(code: number): string {
  const words =
    code === 0x87
      ? "not authorized; let the bridge's user write this topic there (code 0x87)"
      : wordsOfCode(code);
  return `the other broker refused the message: ${words}`;
}

const CAUSES: readonly (readonly [code: RegExp, cause: string])[] = [
  [/^(ENOTFOUND|ENODATA)$/, "its name has no address; check the host in the bridge's address"],
  [/^EAI_/, "the name server gave no answer; check the host in the bridge's address, and this node's DNS"],
  [/^ECONNREFUSED$/, "the connection was refused; check the host and the port, and that the broker runs"],
  [/^E(HOST|NET)UNREACH$/, "there is no route to it; check the host, and this node's network"],
  [/^CERT_HAS_EXPIRED$/, "its TLS certificate has expired; have it renewed, or check this node's clock"],
  [
    /^ERR_TLS_CERT_ALTNAME_INVALID$/,
    "its TLS certificate is for another name; use a name from the certificate in the bridge's address",
  ],
  [
    /SELF_SIGNED|^UNABLE_TO_|^CERT_SIGNATURE_FAILURE$/,
    "its TLS certificate is not trusted; give the bridge the authority that signed it (`ca`, --remote-ca)",
  ],
  [
    /^ERR_SSL_(WRONG_VERSION|PACKET_LENGTH)/,
    "it does not speak TLS; check the port, or use mqtt:// or ws://",
  ],
  [
    /^ERR_SSL_.*CERTIFICATE_REQUIRED/,
    "it asks for a client certificate; give the bridge one (`cert` and `key`, --remote-cert and --remote-key)",
  ],
  [
    /^ERR_SSL_.*(UNKNOWN_CA|BAD_CERTIFICATE|CERTIFICATE_(UNKNOWN|EXPIRED|REVOKED)|DECRYPT_ERROR)/,
    "it does not accept the client certificate; give the bridge a valid one from an authority that it trusts",
  ],
  [
    /^ERR_SSL_|^EPROTO$/,
    "the TLS handshake failed; check the port, and whether it needs a client certificate",
  ],
];

/** For a connection that ended before a CONNACK. `error` is `null` if it was just closed. */
export function causeOfError(
  error: NodeJS.ErrnoException | null,
  url: URL,
  { cert }: BridgeSettings,
): string {
  if (error instanceof RefusedAddress) return error.message;
  const code = typeof error?.code === "string" ? error.code : "";
  const known = CAUSES.find(([pattern]) => pattern.test(code))?.[1];
  if (known !== undefined) return `${known} (${code})`;
  const status = /^Unexpected server response: (\d+)/.exec(error?.message ?? "")?.[1];
  if (status !== undefined)
    return `it answered the WebSocket request with ${status}; check the path of the address, which is often /mqtt`;
  if (code === "" && / within /.test(error?.message ?? ""))
    return `${error?.message}; check the host, the port and the firewall`;
  const certificate = cert === "" ? "needs a client certificate" : "accepts the client certificate";
  const remedy = /^(mqtts|wss):/.test(url.protocol)
    ? `check that the port is for ${url.protocol}//, and whether the broker ${certificate}`
    : `check that the port is for ${url.protocol}//, and not for TLS (${url.protocol.replace(":", "s:")}//) or another protocol`;
  return `it closed the connection, or did not answer in MQTT; ${remedy}`;
}
