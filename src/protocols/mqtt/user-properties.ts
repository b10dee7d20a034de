/** The user properties `jangada-NAME`, by which a client of MQTT 5 asks for more than the standard has. */

import { invalid } from "../../base/errors.js";
import { limits } from "../../base/limits/limits.js";
import { readMessageProperties } from "../../state-machine/message-properties.js";

export const named = (name: string): string => `the user property jangada-${name}`;

/** Looks them up by NAME in the encoded user properties of a packet. Throws `invalid_request`, as does the look-up of one that is given twice. */
export function ownProperties(encoded: Uint8Array): (name: string) => string | undefined {
  if (!Buffer.from(encoded).includes("jangada-")) return () => undefined;
  // A SUBSCRIBE has room for nearly a million pairs, which would take a long turn and much memory to decode.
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
