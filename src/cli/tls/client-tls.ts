/** Holds the running command's TLS configuration: the trusted CA and the client certificate. */

import type { Agent } from "node:https";
import type { SecureContext } from "node:tls";
import { ConfigError } from "../../base/errors.ts";
import { path } from "../../config/kinds.ts";
import { withHome } from "../../config/paths.ts";
import type { Given } from "../base/command.ts";

export const tlsOptions = {
  ca: { kind: path("FILE"), help: "trust this CA instead of the public ones (or set JANGADA_CA)" },
  cert: {
    kind: path("FILE"),
    help: "authenticate with this client certificate for mTLS (or set JANGADA_CERT)",
  },
  "cert-key": {
    kind: path("FILE"),
    help: "the private key of --cert (or set JANGADA_CERT_KEY); not needed if the key is in the certificate's file or in NAME.key beside it",
  },
};

type TlsOptions = Given<typeof tlsOptions>;

export interface ClientTls {
  /** The options to pass to `tls.connect` and similar functions. */
  readonly options: { readonly secureContext?: SecureContext };
  /** The agent for HTTPS requests. It is set only if a CA or a client certificate was given. */
  readonly agent?: Agent;
  readonly hasCertificate: boolean;
}

/**
 * The idle timeout of keep-alive connections. Servers close idle connections after 5 s or more, and a request
 * must not race with that.
 */
const IDLE_MS_MAX = 4_000;

const PUBLIC: ClientTls = { options: {}, hasCertificate: false };
let current = PUBLIC;

export function clientTls(): ClientTls {
  return current;
}

export function caFile(given: TlsOptions): string | undefined {
  return given.ca ?? pathIn("JANGADA_CA");
}

/**
 * Sets the CLI's TLS configuration from flags and environment variables. If the node's URL does not use TLS
 * (`isEncrypted` is false), the variables are ignored. A flag such as `--ca` then throws `ConfigError`,
 * because it shows that the user expected an encrypted connection.
 */
export async function chooseTls(given: TlsOptions, isEncrypted: boolean): Promise<void> {
  current = PUBLIC;
  if (!isEncrypted) {
    const flag = Object.keys(tlsOptions).find((name) => name in given);
    if (flag === undefined) return;
    throw new ConfigError(
      `flag --${flag}: the node's address is not encrypted; give --url https://HOST:8443`,
    );
  }
  const ca = caFile(given);
  const cert = given.cert ?? pathIn("JANGADA_CERT");
  // If `--cert` overrides `JANGADA_CERT`, ignore `JANGADA_CERT_KEY`, which belongs to the overridden
  // certificate.
  const isReplaced = given.cert !== undefined && Boolean(process.env["JANGADA_CERT"]);
  const key = given["cert-key"] ?? (isReplaced ? undefined : pathIn("JANGADA_CERT_KEY"));
  if (key !== undefined && cert === undefined)
    throw new ConfigError("--cert-key or JANGADA_CERT_KEY needs --cert");
  if (ca === undefined && cert === undefined) return;
  const { clientContext } = await import("./client-files.ts");
  const { Agent } = await import("node:https");
  const secureContext = await clientContext(ca, cert, key);
  current = {
    options: { secureContext },
    agent: new Agent({ keepAlive: true, timeout: IDLE_MS_MAX, secureContext }),
    hasCertificate: cert !== undefined,
  };
}

/**
 * Returns the path in an environment variable with `~` expanded, or `undefined` if the variable is unset or
 * empty.
 */
export function pathIn(variable: string): string | undefined {
  return withHome(process.env[variable] ?? "") || undefined;
}
