/** TLS helpers for the benchmarks and campaigns. They create a temporary server certificate, and open connections that verify it. */
import { readFileSync } from "node:fs";
import { connect, type OnReadOpts, type Socket } from "node:net";
import { join } from "node:path";
import { connect as connectTls, createSecureContext, type SecureContext } from "node:tls";
import { runCommand } from "./commands.ts";
import { builtFile } from "./paths.ts";
import type { Address } from "./server.ts";
import { temporaryDirectory } from "./support.ts";

/** Paths of PEM files. */
export interface Certificate {
  readonly caFile: string;
  readonly cert: string;
  readonly key: string;
}

/** Creates a certificate for 127.0.0.1, which is deleted when the process ends. */
export async function makeCertificate(): Promise<Certificate> {
  const directory = temporaryDirectory("certs");
  const init = ["certs", "init", "--names", "127.0.0.1", "--dir", directory];
  await runCommand(process.execPath, builtFile("jangada.js"), ...init);
  const file = (name: string): string => join(directory, name);
  return { caFile: file("ca.pem"), cert: file("server.pem"), key: file("server.key") };
}

/** The flags of a node that serves TLS on free ports. */
export function tlsFlags({ cert, key }: Certificate): string[] {
  return ["--tls-cert", cert, "--tls-key", key, "--mqtts-port", "0", "--https-port", "0"];
}

/** Adds the certificate's CA to a node's TLS address, so that `dial` verifies the server with it. */
export function trusting(address: Address | null, { caFile }: Certificate): Address {
  if (address === null) throw new Error("the ready line names no TLS port");
  return { ...address, caFile };
}

/** TLS contexts by CA file. Creating one for each connection would slow the load generator down. */
const contexts = new Map<string, SecureContext>();

/** The key exchange group that OpenSSL, Go and browsers prefer. A system's openssl.cnf may choose the much slower P-384. */
const GROUP = "X25519";

interface DialOptions {
  readonly onread?: OnReadOpts;
  readonly ALPNProtocols?: string[] | undefined;
  /** The TLS session to resume. */
  readonly session?: Buffer | undefined;
}

/** Connects, with TLS where the address has a CA. */
export function dial({ host, port, caFile, localAddress }: Address, options: DialOptions = {}): Socket {
  if (caFile === undefined) return connect({ host, port, localAddress, noDelay: true, ...options });
  const secureContext =
    contexts.get(caFile) ?? createSecureContext({ ca: readFileSync(caFile), ecdhCurve: GROUP });
  contexts.set(caFile, secureContext);
  return connectTls({ host, port, secureContext, ...options }).setNoDelay();
}

/** Returns the name of the event that shows that a new socket is ready for data. */
export function openEvent({ caFile }: Address): string {
  return caFile === undefined ? "connect" : "secureConnect";
}
