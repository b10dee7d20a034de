/** AUTH (MQTT 5.0, 3.15). No method of enhanced authentication is supported, so the packet is read only to choose the reason for its refusal. */
import { FieldReader, malformed, protocolError } from "./field-reader.js";
import { PROPERTIES_OF, Property, readProperties } from "./properties.js";
import { ALLOWED_REASONS } from "./reason-codes.js";

/** Throws `PacketRefused`: a reason that clients do not have (MQTT-3.15.2-1), no method (3.15.2.2.2), bad properties. */
export function checkAuth(bytes: Buffer, start: number, end: number): void {
  if (start === end) throw protocolError("AUTH of success, which servers send");
  const reader = new FieldReader(bytes, start, end);
  const reason = reader.uint8();
  if (!ALLOWED_REASONS.clientAuth.has(reason)) throw protocolError(`AUTH with reason ${reason}`);
  const properties = readProperties(reader, PROPERTIES_OF.auth);
  if (!reader.isAtEnd) throw malformed("AUTH with bytes after its properties");
  if (properties.text(Property.AuthenticationMethod) === undefined)
    throw protocolError("AUTH without a method");
}
