/**
 * TLS 1.3 between nodes that have a secret. No certificate is checked: the proof of the secret covers keying material of the very connection
 * (RFC 9266), so a machine in the middle that ends TLS has two different values and fails it.
 */
import { generateKeyPairSync, sign, X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { connect, createSecureContext, type SecureContext, TLSSocket } from "node:tls";

/** The beginning of a ClientHello's record. As the length of a plain frame these bytes would be far above the handshake's ceiling. */
const TLS_START = Buffer.of(0x16, 0x03, 0x01);
const BINDING_BYTES = 32;

let context: SecureContext | null = null;

/** Begins TLS on a socket that is connecting; the result emits `secureConnect`. */
export function dialTls(socket: Socket): TLSSocket {
  return connect({ socket, secureContext: secureContext(), rejectUnauthorized: false });
}

/** Looks at the first bytes, and gives the socket to go on with: inside TLS, or as it is for a release that has none. */
export function acceptTls(socket: Socket, onChosen: (socket: Socket) => void): void {
  socket.on("readable", function choose(): void {
    const start: Buffer | null = socket.read(TLS_START.length);
    if (start === null) return;
    socket.off("readable", choose).unshift(start);
    onChosen(
      start.equals(TLS_START)
        ? new TLSSocket(socket, { isServer: true, secureContext: secureContext() })
        : socket,
    );
  });
}

/** The same at both ends of one TLS connection whose handshake is over; empty for a plain one. */
export function bindingOf(socket: Socket): Uint8Array {
  const none = Buffer.alloc(0);
  return socket instanceof TLSSocket
    ? socket.exportKeyingMaterial(BINDING_BYTES, "EXPORTER-Channel-Binding", none)
    : none;
}

export function isTlsFailure(error: NodeJS.ErrnoException): boolean {
  return error.code?.startsWith("ERR_SSL_") === true;
}

/** One for the process. Without `ca` Node would load every public authority. */
function secureContext(): SecureContext {
  context ??= createSecureContext({ ...throwawayCertificate(), ca: [], minVersion: "TLSv1.3" });
  return context;
}

/** Tags of DER (X.690). */
const INTEGER = 0x02;
const BIT_STRING = 0x03;
const OID = 0x06;
const UTF8_STRING = 0x0c;
const UTC_TIME = 0x17;
const GENERALIZED_TIME = 0x18;
const SEQUENCE = 0x30;
const SET = 0x31;
const ED25519 = Buffer.of(0x2b, 0x65, 0x70);
const COMMON_NAME = Buffer.of(0x55, 0x04, 0x03);

/** The smallest self-signed certificate (RFC 5280, 4.1), without an expiry. Node cannot make one, and a library would stay in every node's memory. */
function throwawayCertificate(): { readonly cert: string; readonly key: string | Buffer } {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const algorithm = der(SEQUENCE, der(OID, ED25519));
  const name = der(
    SEQUENCE,
    der(SET, der(SEQUENCE, der(OID, COMMON_NAME), der(UTF8_STRING, Buffer.from("jangada")))),
  );
  const validity = der(
    SEQUENCE,
    der(UTC_TIME, Buffer.from("700101000000Z")),
    der(GENERALIZED_TIME, Buffer.from("99991231235959Z")),
  );
  const key = publicKey.export({ type: "spki", format: "der" });
  const body = der(SEQUENCE, der(INTEGER, Buffer.of(1)), algorithm, name, validity, name, key);
  const signature = der(BIT_STRING, Buffer.of(0), sign(null, body, privateKey));
  return {
    cert: new X509Certificate(der(SEQUENCE, body, algorithm, signature)).toString(),
    key: privateKey.export({ type: "pkcs8", format: "pem" }),
  };
}

/** A value of fewer than 256 bytes. */
function der(tag: number, ...parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const length = content.length < 0x80 ? [content.length] : [0x81, content.length];
  return Buffer.concat([Buffer.of(tag, ...length), content]);
}
