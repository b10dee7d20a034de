/** One TLS handshake, to see a certificate as a client does. No login and no data are sent. */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { connect, createServer, type DetailedPeerCertificate } from "node:tls";
import type { CertificatePair } from "../../security/certificate-files.js";
import type { ClientTls } from "./client-tls.js";
import type { Endpoint } from "./endpoint.js";

/** Above the 5 s that a node gives a handshake. */
const HANDSHAKE_MS_MAX = 8_000;

export interface Handshake {
  /** The server's certificate, then the issuers that were sent or are trusted here. */
  readonly chain: readonly [X509Certificate, ...X509Certificate[]];
  /** OpenSSL's code for a chain that a client refuses. Names are not compared. */
  readonly refusal: string | null;
}

/** Rejects with the socket's error. */
export async function handshakeAt(endpoint: Endpoint, trust: ClientTls["options"]): Promise<Handshake> {
  const socket = connect({
    ...endpoint,
    ...trust,
    rejectUnauthorized: false,
    checkServerIdentity: () => undefined,
  });
  const timer = setTimeout(() => socket.destroy(new Error("no answer")), HANDSHAKE_MS_MAX);
  try {
    await once(socket, "secureConnect");
    const leaf = socket.getPeerCertificate(true);
    const links = new Set<DetailedPeerCertificate>([leaf]);
    // The loop also visits the issuers that it adds; a root is its own.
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

/** Serves the pair on a free port of loopback for a moment, since Node verifies a chain only within a handshake. */
export async function handshakeWith(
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
