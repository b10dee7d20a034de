/** Reads the application protocols that a client offers (ALPN, RFC 7301) from the first record of its TLS handshake. */

/** The record's header, the message's header, the version and the random value (RFC 8446, 4.1.2). */
const SESSION_ID_AT = 5 + 4 + 2 + 32;
const ALPN_EXTENSION = 16;

/** Empty if the client offers none, or if the record ends before them. TLS itself judges whether the message is valid. */
export function offeredProtocols(record: Buffer): string[] {
  const behind = (at: number, lengthBytes: number): number =>
    at + lengthBytes > record.length ? record.length : at + lengthBytes + record.readUIntBE(at, lengthBytes);
  // The session's id, the ciphers, the methods of compression, and the length of all extensions.
  let at = behind(behind(behind(SESSION_ID_AT, 1), 2), 1) + 2;
  while (at + 4 <= record.length && record.readUInt16BE(at) !== ALPN_EXTENSION) at = behind(at + 2, 2);
  const end = Math.min(record.length, behind(at + 2, 2));
  const names: string[] = [];
  for (at += 6; at < end; at = behind(at, 1)) names.push(record.toString("latin1", at + 1, behind(at, 1)));
  return names;
}
