/**
 * TLS 1.3 between nodes that share a cluster secret. Certificates are not verified. Instead, the handshake's
 * proof of the secret covers the connection's TLS channel binding (RFC 9266). A man in the middle that
 * terminates TLS has a different binding on each side, so the proof fails.
 */
import { generateKeyPairSync, sign, X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { connect, createSecureContext, type SecureContext, TLSSocket } from "node:tls";

/**
 * The first bytes of a TLS ClientHello, used to tell whether a connecting peer uses TLS. A plaintext peer
 * never starts with these bytes. It starts with the length of its first message, and these bytes would mean a
 * length far above the limit.
 */
const TLS_START = Buffer.of(0x16, 0x03, 0x01);
const BINDING_BYTES = 32;

let context: SecureContext | null = null;

/** Starts client-side TLS on a connecting socket. The returned socket emits `secureConnect`. */
export function dialTls(socket: Socket): TLSSocket {
  return connect({ socket, secureContext: secureContext(), rejectUnauthorized: false });
}

/**
 * Detects from the first bytes whether an inbound connection uses TLS. Calls `onChosen` with a TLS socket if
 * it does, and otherwise with the plain socket, so that a node without a secret learns why it is refused.
 */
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

/**
 * Returns the TLS channel binding (RFC 9266), which is identical at both ends once the TLS handshake is
 * complete. It is empty for a plaintext connection.
 */
export function bindingOf(socket: Socket): Uint8Array {
  const none = Buffer.alloc(0);
  return socket instanceof TLSSocket
    ? socket.exportKeyingMaterial(BINDING_BYTES, "EXPORTER-Channel-Binding", none)
    : none;
}

export function isTlsFailure(error: NodeJS.ErrnoException): boolean {
  return error.code?.startsWith("ERR_SSL_") === true;
}

/**
 * Returns the TLS context shared by the whole process. `ca` is empty so that Node does not load all public
 * certificate authorities.
 */
function secureContext(): SecureContext {
  context ??= createSecureContext({ ...throwawayCertificate(), ca: [], minVersion: "TLSv1.3" });
  return context;
}

/** The ASN.1 DER tags (X.690) needed to encode a certificate. */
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

/**
 * Generates a minimal self-signed certificate that never expires (RFC 5280, 4.1). It is encoded by hand,
 * because Node cannot create certificates and a library would use memory on every node.
 */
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

/** Encodes a DER value from its tag and content. The content must be shorter than 256 bytes. */
function der(tag: number, ...parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const length = content.length < 0x80 ? [content.length] : [0x81, content.length];
  return Buffer.concat([Buffer.of(tag, ...length), content]);
}
