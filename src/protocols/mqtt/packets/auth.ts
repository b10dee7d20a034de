/**
 * Validates AUTH packets (MQTT 5.0, 3.15). Enhanced authentication is not supported, so the packet is parsed
 * only to choose the reason code for rejecting it.
 */
import { FieldReader, malformed, protocolError } from "./field-reader.js";
import { PROPERTIES_OF, Property, readProperties } from "./properties.js";
import { ALLOWED_REASONS } from "./reason-codes.js";

/**
 * Validates an AUTH packet. Throws `PacketRefused` for a reason code that clients may not send
 * (MQTT-3.15.2-1), a missing Authentication Method (3.15.2.2.2) or invalid properties.
 */
export function checkAuth(bytes: Buffer, start: number, end: number): void {
  if (start === end) throw protocolError("AUTH with reason Success, which only servers send");
  const reader = new FieldReader(bytes, start, end);
  const reason = reader.uint8();
  if (!ALLOWED_REASONS.clientAuth.has(reason)) throw protocolError(`AUTH with reason ${reason}`);
  const properties = readProperties(reader, PROPERTIES_OF.auth);
  if (!reader.isAtEnd) throw malformed("AUTH with bytes after its properties");
  if (properties.text(Property.AuthenticationMethod) === undefined)
    throw protocolError("AUTH without a method");
}
