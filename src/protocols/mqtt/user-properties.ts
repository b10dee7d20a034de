/** The user properties `jangada-NAME`, by which a client of MQTT 5 asks for more than the standard has. */
import { readMessageProperties } from "../../commands/message-properties.js";
import { JangadaError } from "../../errors.js";

export const named = (name: string): string => `the user property jangada-${name}`;

/** Looks them up by NAME in the encoded user properties of a packet. The look-up throws `invalid_request` for one that is given twice. */
export function ownProperties(encoded: Uint8Array): (name: string) => string | undefined {
  const pairs = readMessageProperties(encoded).userProperties;
  return (name) => {
    const [first, second] = pairs.filter(([key]) => key === `jangada-${name}`);
    if (second !== undefined) throw new JangadaError("invalid_request", `${named(name)} is given twice`);
    return first?.[1];
  };
}
