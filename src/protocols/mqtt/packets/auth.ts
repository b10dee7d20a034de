/** Decodes and encodes AUTH packets (MQTT 5.0, 3.15), with which a client renews its token. */
import { FieldReader, malformed, protocolError } from "./field-reader.ts";
import { PacketWriter } from "./packet-writer.ts";
import { PROPERTIES_OF, Property, readProperties } from "./properties.ts";
import { PacketType } from "./protocol.ts";
import { ALLOWED_REASONS, Reason } from "./reason-codes.ts";

/** The only Authentication Method. Its Authentication Data is a JWT, or a token that a login service accepts. */
export const TOKEN_METHOD = "token";

/** The AUTH packet that confirms a re-authentication. It repeats the method (MQTT-4.12.0-5). */
export const AUTH_SUCCESS: Buffer = new PacketWriter()
  .uint8(Reason.Success)
  .section(new PacketWriter().uint8(Property.AuthenticationMethod).text(TOKEN_METHOD))
  .packet(PacketType.Auth << 4);

export interface AuthPacket {
  readonly reason: number;
  readonly method: string;
  /** The Authentication Data as text, or "" if there is none. */
  readonly token: string;
}

export function tokenOf(authenticationData: Uint8Array | undefined): string {
  return authenticationData === undefined ? "" : Buffer.from(authenticationData).toString();
}

/**
 * Decodes an AUTH packet. Throws `PacketRefused` for a reason code that clients may not send
 * (MQTT-3.15.2-1), a missing Authentication Method (3.15.2.2.2) or invalid properties.
 */
export function decodeAuth(bytes: Buffer, start: number, end: number): AuthPacket {
  if (start === end) throw protocolError("AUTH with reason Success, which only servers send");
  const reader = new FieldReader(bytes, start, end);
  const reason = reader.uint8();
  if (!ALLOWED_REASONS.clientAuth.has(reason)) throw protocolError(`AUTH with reason ${reason}`);
  const properties = readProperties(reader, PROPERTIES_OF.auth);
  if (!reader.isAtEnd) throw malformed("AUTH with bytes after its properties");
  const method = properties.text(Property.AuthenticationMethod);
  if (method === undefined) throw protocolError("AUTH without a method");
  return { reason, method, token: tokenOf(properties.binary(Property.AuthenticationData)) };
}
