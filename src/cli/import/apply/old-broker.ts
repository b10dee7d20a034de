/**
 * Connects to the mosquitto broker named by `--from`, with the credentials and TLS files of the `--from-*`
 * flags.
 */
import { randomBytes } from "node:crypto";
import querystring from "node:querystring";
import { type ConnectionOptions, rootCertificates } from "node:tls";
import { asError, systemCode } from "../../../../common/errors.ts";
import { ConfigError } from "../../../base/errors.ts";
import { decodeLeniently } from "../../../config/encoding.ts";
import { fileText } from "../../access/read-input.ts";
import { ClientFailure } from "../../base/failure.ts";
import { askHidden } from "../../base/hidden-input.ts";
import { oneLine } from "../../base/output.ts";
import { clientContext, clientPair } from "../../tls/client-files.ts";
import { tlsCause } from "../../tls/tls-failure.ts";
import { readFileBytes } from "../conf/paths.ts";
import type { Plan } from "../plan/plan.ts";
import { ImportConnection, type ImportDialOptions } from "./connection.ts";

export interface FromOptions {
  readonly "from-password-file"?: string;
  readonly "from-ca"?: string;
  readonly "from-cert"?: string;
  readonly "from-key"?: string;
}

const SCHEMES = /^(mqtts?|wss?):$/;
const isEncrypted = ({ protocol }: URL): boolean => protocol === "mqtts:" || protocol === "wss:";

/**
 * Parses and validates the `--from` URL. Throws `ConfigError`, whose message never quotes the URL because it
 * may contain a password.
 */
export function oldAddress(from: string, given: FromOptions): URL {
  const url = URL.canParse(from) ? new URL(from) : undefined;
  if (url === undefined || !SCHEMES.test(url.protocol) || url.hostname === "")
    throw new ConfigError(
      "flag --from: must be mqtt://HOST:PORT or mqtt://USER@HOST:PORT, or the same with mqtts, ws or wss; a password goes in --from-password-file",
    );
  const flag = (["from-ca", "from-cert", "from-key"] as const).find((name) => given[name] !== undefined);
  if (flag !== undefined && !isEncrypted(url))
    throw new ConfigError(`flag --${flag}: the address of --from is not encrypted; begin it with mqtts://`);
  if (given["from-password-file"] !== undefined && url.username === "")
    throw new ConfigError("flag --from-password-file: name the user in --from, as in mqtt://USER@HOST");
  return url;
}

export async function dialOptionsOf(
  address: URL,
  given: FromOptions,
  plan: Plan,
): Promise<ImportDialOptions> {
  const url = new URL(address);
  url.username = "";
  url.password = "";
  const username = querystring.unescape(address.username) || undefined;
  const file = given["from-password-file"];
  let password =
    file === undefined
      ? querystring.unescape(address.password) || undefined
      : (await fileText(file)).replace(/\n+$/, "");
  if (username !== undefined) password ??= (await askHidden([`Password of ${username} at ${url.host}`]))?.[0];
  return { url, username, password, tls: isEncrypted(url) ? await tlsOf(given, plan) : {} };
}

/** Rewrites a TLS error message to name the `--from-*` flags instead of `--ca`, `--cert` and `--cert-key`. */
const withOwnFlags = (text: string): string =>
  text
    .replace(" or JANGADA_CA", "")
    .replaceAll("--cert-key", "--from-key")
    .replace(/--(ca|cert)\b/g, "--from-$1");

/**
 * Returns the TLS options for connecting to mosquitto. Without `--from-ca`, trusts the certificates named in
 * mosquitto.conf and the public CAs.
 */
async function tlsOf(given: FromOptions, { conf }: Plan): Promise<ConnectionOptions> {
  const secureContext = await clientContext(given["from-ca"], given["from-cert"], given["from-key"]).catch(
    (error: unknown) => {
      throw error instanceof ConfigError ? new ConfigError(withOwnFlags(error.message)) : error;
    },
  );
  if (given["from-ca"] !== undefined) return { secureContext };
  const ca = [...rootCertificates];
  for (const { option, value } of conf.lines) {
    if (option !== "cafile" && option !== "certfile") continue;
    try {
      ca.push(decodeLeniently(readFileBytes(conf.locate(value))));
    } catch {
      // Skip a certificate file from mosquitto.conf that cannot be read. If it was needed to trust mosquitto,
      // the TLS handshake fails with a message that suggests `--from-ca`.
    }
  }
  const cert = given["from-cert"];
  return { ca, ...(cert !== undefined && (await clientPair(cert, given["from-key"]))) };
}

const CAUSES: Readonly<Record<string, string>> = {
  ECONNREFUSED: "nothing listens there; check the host and the port, and that mosquitto still runs",
  ENOTFOUND: "there is no such host; check its name",
  EAI_AGAIN: "the host's name cannot be looked up; check the name and this machine's DNS",
};

export function oldFailure({ url }: ImportDialOptions, error: unknown): ClientFailure {
  if (error instanceof ClientFailure) return error;
  const cause = asError(error);
  const ofTls = tlsCause(cause)?.replace(/, or add the name .*|; a node has https .*/, (found) =>
    found.startsWith(";") ? "; begin the address with mqtt://, or name the TLS port" : "",
  );
  const otherwise = `${oneLine(cause.message)}; check that the port is for ${url.protocol}// (a TLS port needs mqtts://, and perhaps --from-cert), and see mosquitto's log`;
  const said = CAUSES[systemCode(error)] ?? (ofTls === undefined ? otherwise : withOwnFlags(ofTls));
  return new ClientFailure("unreachable", `cannot read from ${url.protocol}//${url.host}: ${said}`);
}

/**
 * The MQTT 5.0 CONNACK reason codes for rejected credentials: Bad User Name or Password, and Not Authorized.
 * The next constant lists the MQTT 3.1.1 and 5.0 codes for an unsupported protocol version.
 */
const REFUSED_CREDENTIALS = [0x86, 0x87];
const REFUSED_VERSION = [0x01, 0x84];

/**
 * Connects to mosquitto, and returns the connection and the broker's Maximum Packet Size. Throws
 * `ClientFailure` if the broker rejects the connection, or a socket error.
 */
export async function connectOld(
  dialling: ImportDialOptions,
): Promise<{ wire: ImportConnection; packetBytesMax: number }> {
  const { wire, connack } = await ImportConnection.open(
    dialling,
    `jangada-import-${randomBytes(4).toString("hex")}`,
  );
  const code = connack.reasonCode ?? 0;
  if (code === 0)
    return { wire, packetBytesMax: connack.properties?.maximumPacketSize ?? Number.POSITIVE_INFINITY };
  wire.close();
  const { url, username } = dialling;
  const broker = `the broker at ${url.host}`;
  if (REFUSED_VERSION.includes(code))
    throw new ClientFailure(
      "bad_answer",
      `${broker} refuses MQTT 5.0; use a listener that takes it, as mosquitto does since 1.6`,
    );
  if (!REFUSED_CREDENTIALS.includes(code))
    throw new ClientFailure(
      "bad_answer",
      `${broker} refuses the connection with the code 0x${code.toString(16)}; see its log`,
    );
  throw username === undefined
    ? new ClientFailure(
        "login_required",
        `${broker} requires authentication; name a user who may read everything, as in --from ${url.protocol}//USER@${url.host}`,
      )
    : new ClientFailure(
        "login_failed",
        `${broker} refuses the credentials of ${oneLine(username)}; check the name, and type its password or give --from-password-file FILE`,
      );
}
