/** The CA that the client commands trust and the certificate that they show, for this run of the program. */

import type { Agent } from "node:https";
import type { SecureContext } from "node:tls";
import { ConfigError } from "../../base/errors.js";
import { path } from "../../config/kinds.js";
import { withHome } from "../../config/paths.js";
import type { Given } from "../base/command.js";

export const tlsOptions = {
  ca: { kind: path("FILE"), help: "trust this CA instead of the public ones (or set JANGADA_CA)" },
  cert: { kind: path("FILE"), help: "log in with this client certificate (or set JANGADA_CERT)" },
  "cert-key": {
    kind: path("FILE"),
    help: "the private key of --cert (or set JANGADA_CERT_KEY); not needed if the key is in the certificate's file or in NAME.key beside it",
  },
};

type TlsOptions = Given<typeof tlsOptions>;

export interface ClientTls {
  /** For `tls.connect` and its kin. */
  readonly options: { readonly secureContext?: SecureContext };
  /** For HTTPS requests, if a CA or a certificate was given. */
  readonly agent?: Agent;
  readonly hasCertificate: boolean;
}

/** Servers close idle connections after 5 s or more, and a request must not meet that. */
const IDLE_MS_MAX = 4_000;

const PUBLIC: ClientTls = { options: {}, hasCertificate: false };
let current = PUBLIC;

export function clientTls(): ClientTls {
  return current;
}

export function caFile(given: TlsOptions): string | undefined {
  return given.ca ?? pathIn("JANGADA_CA");
}

/** For a plain address the variables are ignored, but a flag is refused: the user expects encryption. Throws `ConfigError`. */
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
  // The variable's key belongs to the variable's certificate, if there is one.
  const isReplaced = given.cert !== undefined && Boolean(process.env["JANGADA_CERT"]);
  const key = given["cert-key"] ?? (isReplaced ? undefined : pathIn("JANGADA_CERT_KEY"));
  if (key !== undefined && cert === undefined)
    throw new ConfigError("--cert-key or JANGADA_CERT_KEY needs --cert");
  if (ca === undefined && cert === undefined) return;
  const { clientContext } = await import("./client-files.js");
  const { Agent } = await import("node:https");
  const secureContext = await clientContext(ca, cert, key);
  current = {
    options: { secureContext },
    agent: new Agent({ keepAlive: true, noDelay: true, timeout: IDLE_MS_MAX, secureContext }),
    hasCertificate: cert !== undefined,
  };
}

/** The path in an environment variable, unless that is empty. */
export function pathIn(variable: string): string | undefined {
  return withHome(process.env[variable] ?? "") || undefined;
}
