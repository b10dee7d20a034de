/**
 * Reads the `jangada-NAME` user properties, with which an MQTT 5 client requests features beyond the
 * standard.
 */

import { invalid } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { readMessageProperties } from "../../state-machine/message-properties.ts";

export const named = (name: string): string => `the user property jangada-${name}`;

/**
 * Returns a function that looks up `jangada-NAME` by NAME in a packet's encoded user properties. Throws
 * `invalid_request` if the properties are too large. The lookup throws the same error for a duplicate
 * property.
 */
export function ownProperties(encoded: Uint8Array): (name: string) => string | undefined {
  if (!Buffer.from(encoded).includes("jangada-")) return () => undefined;
  // Check the size before decoding. A SUBSCRIBE can hold nearly a million user properties, and decoding them
  // would block the event loop and use a lot of memory.
  if (encoded.length > limits.messagePropertiesBytesMax)
    throw invalid(
      `a packet with jangada- properties can have ${limits.messagePropertiesBytesMax} bytes of user properties at most`,
    );
  const pairs = readMessageProperties(encoded).userProperties;
  return (name) => {
    const [first, second] = pairs.filter(([key]) => key === `jangada-${name}`);
    if (second !== undefined) throw invalid(`${named(name)} is given twice`);
    return first?.[1];
  };
}
