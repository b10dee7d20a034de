/**
 * The TLS checks of `jangada doctor`, for certificate files and for the certificate that a running node
 * serves.
 */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { stat } from "node:fs/promises";
import type { AddressInfo } from "node:net";
import { checkServerIdentity, connect, createServer, type DetailedPeerCertificate } from "node:tls";
import { asError } from "../../../common/errors.ts";
import { ConfigError } from "../../base/errors.ts";
import type { ServeConfig } from "../../config/config.ts";
import { clientAuthorities, ROOT_IN_DOUBT, rootsInDoubt } from "../../services/security/authorities.ts";
import {
  authoritiesOf,
  type CertificatePair,
  readCertificatePair,
  readTlsFile,
} from "../../services/security/certificate-files.ts";
import { namesIn } from "../certs/names.ts";
import { clientContext } from "../tls/client-files.ts";
import { type ClientTls, clientTls } from "../tls/client-tls.ts";
import { type Endpoint, endpointOf } from "../tls/endpoint.ts";
import { isUnknownAuthority, tlsCause } from "../tls/tls-failure.ts";
import { bad, type Finding, good, warning } from "./examinations.ts";

const DAY_MS = 86_400_000;
const DAYS_LEFT_MIN = 14;
const APPLE_DAYS_MAX = 825;

/**
 * Checks the names, chain and dates of the TLS certificate that the node at `base` serves. Returns nothing if
 * the handshake fails, because the HTTP request that `jangada doctor` sends next reports that failure.
 */
export async function examineServed(base: URL): Promise<readonly Finding[]> {
  const endpoint = endpointOf(base);
  const seen = await handshakeAt(endpoint, clientTls().options).catch(() => null);
  return seen === null
    ? []
    : [namesFinding(seen.chain[0], endpoint.host), chainFinding(seen), ...datesFindings(seen)];
}

/**
 * Checks the configured certificate, key and client CA files. `ca` is the CA file that clients trust. If
 * `running` names the host of a running node, also checks that its ports serve this certificate.
 */
export async function* examineFiles(
  config: ServeConfig,
  ca?: string,
  running?: string,
): AsyncGenerator<Finding> {
  const { tlsCert, tlsKey, tlsClientCa } = config;
  if (tlsCert === null) return;
  const secureContext = await clientContext(ca);
  try {
    const pair = await readCertificatePair(tlsCert, tlsKey);
    const keyFile = tlsKey ?? tlsCert;
    yield good(`the key in ${keyFile} belongs to the certificate in ${tlsCert}`);
    if ((await stat(keyFile)).mode & 0o004)
      yield warning(`${keyFile} is readable for all accounts: use chmod o-r`);
    const seen = await handshakeWith(pair, { secureContext });
    yield namesFinding(seen.chain[0]);
    const mayBePrivate = ca === undefined && isUnknownAuthority(seen.refusal);
    yield mayBePrivate ? warning(chainFinding(seen).text) : chainFinding(seen);
    yield* datesFindings(seen);
    for (const port of [config.mqttsPort, config.httpsPort])
      if (running !== undefined && port !== 0 && port !== "off")
        yield await portFinding({ host: running, port }, pair);
    if (tlsClientCa !== null)
      yield* clientCaFindings(authoritiesOf(await readTlsFile("--tls-client-ca", tlsClientCa)));
  } catch (error) {
    const { message } = asError(error);
    yield bad(
      error instanceof ConfigError ? message : `no handshake with ${tlsCert} (${message}): issue it anew`,
    );
  }
}

function clientCaFindings(listed: readonly X509Certificate[]): Finding[] {
  const trusted = clientAuthorities(listed);
  return listed.map((authority) => {
    const what = `the clients' CA ${shortName(authority.subject)}`;
    if (!trusted.includes(authority))
      return good(`${what} admits clients only through the intermediates that the file lists`);
    if (rootsInDoubt(listed).includes(authority)) return warning(`${what} ${ROOT_IN_DOUBT}`);
    const { verdict, text } = dateFinding(what, authority);
    // Report an expired CA as a warning, not a failure. The client CA file may also contain its replacement,
    // in which case clients can still connect.
    return verdict === "good" ? good(text) : warning(text);
  });
}

async function portFinding(endpoint: Endpoint, { chain: [leaf] }: CertificatePair): Promise<Finding> {
  const port = `port ${endpoint.port}`;
  try {
    return (await handshakeAt(endpoint, {})).chain[0].raw.equals(leaf.raw)
      ? good(`${port} serves this certificate`)
      : warning(`${port} serves another certificate: if that lasts, see the node's log and its --tls-cert`);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    return code === "ECONNREFUSED"
      ? warning(`${port} is closed: the node is still starting, or needs a restart with these flags`)
      : bad(`${port} is taken and gives no TLS handshake (${code ?? message}): choose another`);
  }
}

function namesFinding(leaf: X509Certificate, host?: string): Finding {
  const names = namesIn(leaf);
  const mismatch = host === undefined ? undefined : checkServerIdentity(host, leaf.toLegacyObject());
  if (mismatch !== undefined) return bad(`${host} is not certified: ${tlsCause(mismatch)}`);
  return names.length > 0
    ? good(`the certificate is for ${names.join(", ")}`)
    : warning(
        "the certificate has no subjectAltName, so browsers and Go refuse it: issue it with its names there",
      );
}

/**
 * Returns the common name in a distinguished name, or the whole name if it has none. Node reports an empty
 * name as `undefined`.
 */
function shortName(name: string | undefined): string {
  return /^CN=(.*)$/m.exec(name ?? "")?.[1] ?? name ?? "(no name)";
}

function chainFinding({ chain, refusal }: Handshake): Finding {
  const issuers = chain.flatMap(({ subject, issuer }) => (subject === issuer ? [] : shortName(issuer)));
  const text = `chain: ${[shortName(chain[0].subject), ...issuers].join(", signed by ")}`;
  return refusal === null
    ? good(`${text}; trusted here`)
    : bad(`${text}; ${tlsCause({ code: refusal }) ?? "clients refuse it; issue it anew"} (${refusal})`);
}

function datesFindings({ chain: [leaf, ...issuers] }: Handshake): readonly Finding[] {
  const isLong = Date.parse(leaf.validTo) - Date.parse(leaf.validFrom) > APPLE_DAYS_MAX * DAY_MS;
  const ofIssuers = issuers.map((issuer) => dateFinding(`its CA ${shortName(issuer.subject)}`, issuer));
  return [
    dateFinding("the certificate", leaf),
    // Report a CA certificate that is expired or not yet valid as a warning, not a failure. A client may
    // still be able to verify the server through another CA certificate. `chainFinding` reports whether
    // verification succeeds.
    ...ofIssuers.flatMap(({ verdict, text }) => (verdict === "good" ? [] : warning(text))),
    ...(isLong
      ? [
          warning(
            `Apple's systems refuse a certificate of more than ${APPLE_DAYS_MAX} days: issue a shorter one`,
          ),
        ]
      : []),
  ];
}

function dateFinding(what: string, { validFrom, validTo }: X509Certificate): Finding {
  const from = new Date(validFrom);
  const to = new Date(validTo);
  const days = Math.floor((to.getTime() - Date.now()) / DAY_MS);
  if (days < 0) return bad(`${what} expired at ${to.toISOString()}: renew it`);
  if (from.getTime() > Date.now())
    return bad(`${what} is not valid before ${from.toISOString()}: check the clock`);
  const text = `${what} has ${days} ${days === 1 ? "day" : "days"} left, until ${to.toISOString().slice(0, 10)}`;
  return days < DAYS_LEFT_MIN ? warning(`${text}: renew it`) : good(text);
}

/**
 * How long `jangada doctor` waits for a TLS handshake with a node. The node's own handshake timeout is 5 s,
 * so the node gives up first.
 */
const HANDSHAKE_MS_MAX = 8_000;

interface Handshake {
  /**
   * The server's certificate, followed by the issuer certificates that the server sent or this machine
   * trusts.
   */
  readonly chain: readonly [X509Certificate, ...X509Certificate[]];
  /** OpenSSL's verification error code, or `null` if the chain is trusted. Host names are not checked. */
  readonly refusal: string | null;
}

/**
 * Performs a TLS handshake to inspect the server's certificate chain as a client sees it. Sends no password,
 * token or other application data. Rejects with the socket's error.
 */
async function handshakeAt(endpoint: Endpoint, trust: ClientTls["options"]): Promise<Handshake> {
  const socket = connect({
    ...endpoint,
    ...trust,
    rejectUnauthorized: false,
    checkServerIdentity: () => undefined,
  });
  const timer = setTimeout(() => socket.destroy(new Error("no response")), HANDSHAKE_MS_MAX);
  try {
    await once(socket, "secureConnect");
    const leaf = socket.getPeerCertificate(true);
    const links = new Set<DetailedPeerCertificate>([leaf]);
    // Walk up the chain: iterating over a `Set` also visits added elements. The loop ends at the root, which
    // is its own issuer.
    for (const link of links) links.add(link.issuerCertificate ?? link);
    const issuers = [...links].slice(1).map(({ raw }) => new X509Certificate(raw));
    return {
      chain: [new X509Certificate(leaf.raw), ...issuers],
      refusal: socket.authorized ? null : String(socket.authorizationError),
    };
  } finally {
    clearTimeout(timer);
    socket.on("error", () => undefined).destroySoon();
  }
}

/**
 * Verifies a certificate by briefly serving it on a free loopback port, because Node verifies a chain only
 * during a handshake.
 */
async function handshakeWith(
  { cert, key }: CertificatePair,
  trust: ClientTls["options"],
): Promise<Handshake> {
  const host = "127.0.0.1";
  const server = createServer({ cert, key, ca: [] }, (socket) => socket.on("error", () => undefined).end());
  try {
    await once(server.listen(0, host), "listening");
    return await handshakeAt({ host, port: (server.address() as AddressInfo).port }, trust);
  } finally {
    server.close();
  }
}
