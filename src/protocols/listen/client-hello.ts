/**
 * Reads the application protocols that a client offers (ALPN, RFC 7301) from the first record of its TLS
 * handshake.
 */

/**
 * The byte offset of the session id in a ClientHello. It follows the record header, handshake header, version
 * and random value (RFC 8446, 4.1.2).
 */
const SESSION_ID_AT = 5 + 4 + 2 + 32;
const ALPN_EXTENSION = 16;

/**
 * Returns the ALPN protocol names in a ClientHello record, or an empty list if it has none or ends before
 * them. Validating the message is left to the TLS library.
 */
export function offeredProtocols(record: Buffer): string[] {
  const behind = (at: number, lengthBytes: number): number =>
    at + lengthBytes > record.length ? record.length : at + lengthBytes + record.readUIntBE(at, lengthBytes);
  // Skip the session id, cipher suites, compression methods, and the length field of the extensions.
  let at = behind(behind(behind(SESSION_ID_AT, 1), 2), 1) + 2;
  while (at + 4 <= record.length && record.readUInt16BE(at) !== ALPN_EXTENSION) at = behind(at + 2, 2);
  const end = Math.min(record.length, behind(at + 2, 2));
  const names: string[] = [];
  for (at += 6; at < end; at = behind(at, 1)) names.push(record.toString("latin1", at + 1, behind(at, 1)));
  return names;
}
