/** Helpers that return a decoder's result: either the value, or the code and reason of the rejection. */
import { PacketRefused } from "../../../../src/protocols/mqtt/packets/refusal.ts";
import { bytes } from "../../../integration/mqtt/support/raw-client.ts";

export type Decode<Value> = (bytes: Buffer, start: number, end: number) => Value;

export interface Refusal {
  readonly code: string;
  readonly reason: number | null;
}

/** Decodes a packet's body (everything after the fixed header), surrounded by other bytes as it is in a received chunk. */
export function outcome<Value>(body: string | Buffer, decode: Decode<Value>): Value | Refusal {
  const content = typeof body === "string" ? bytes(body) : body;
  const chunk = Buffer.concat([bytes("ff ff ff"), content, bytes("ff ff ff")]);
  return refusalOr(() => decode(chunk, 3, 3 + content.length));
}

/** Returns the value or the rejection. Any other error is rethrown, and fails the test. */
export function refusalOr<Value>(run: () => Value): Value | Refusal {
  try {
    return run();
  } catch (error) {
    if (error instanceof PacketRefused) return { code: error.code, reason: error.reason };
    throw error;
  }
}

export const MALFORMED: Refusal = { code: "malformed_packet", reason: 0x81 };
export const PROTOCOL_ERROR: Refusal = { code: "protocol_violation", reason: 0x82 };

/** Prefixes bytes with their length as a Variable Byte Integer, as a property section is encoded. */
export function section(script: string): Buffer {
  const content = bytes(script);
  if (content.length > 127) throw new Error("too long for one byte of length");
  return Buffer.concat([Buffer.from([content.length]), content]);
}
