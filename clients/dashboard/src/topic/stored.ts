/** Pure functions that decode a stored message and format it for display. */
import { withoutColours } from "../../../../src/base/readings/ansi.ts";
import { nameOfRaster, rasterOf } from "../../../../src/base/readings/raster.ts";
import { hexOf, type PayloadForm, textOf } from "../payload.ts";
import type { Stored } from "./pages.ts";

const LINE_CHARACTERS = 240;
const LINE_BYTES = 48;

function fromBase64(base64: string): Uint8Array<ArrayBuffer> {
  const letters = atob(base64);
  // Copy in a loop, because `Uint8Array.from` takes a second for the largest payload.
  const bytes = new Uint8Array(letters.length);
  for (let at = 0; at < letters.length; at += 1) bytes[at] = letters.charCodeAt(at);
  return bytes;
}

export function bytesOf({ payload, payloadBase64 = "" }: Stored): Uint8Array<ArrayBuffer> {
  return payload === undefined ? fromBase64(payloadBase64) : new TextEncoder().encode(payload);
}

export const clearsRetained = ({ retain, payload }: Stored): boolean => retain === true && payload === "";

/** Returns a one-line preview of the start of a payload. */
export function lineOf(bytes: Uint8Array, form: PayloadForm): string {
  const raster = form === "formatted" ? rasterOf(bytes) : null;
  if (raster !== null) return nameOfRaster(raster.format);
  // Decode a truncated payload in streaming mode, which omits an incomplete character at the end.
  const isCut = bytes.length > LINE_CHARACTERS;
  const decoded = new TextDecoder().decode(bytes.subarray(0, LINE_CHARACTERS), { stream: isCut });
  const start = form === "formatted" ? withoutColours(decoded, isCut) : decoded;
  const isHex = form === "hex" || (form === "formatted" && /[^\P{Cc}\t\n\r]|\uFFFD/u.test(start));
  const [text, shown] = isHex ? [hexOf(bytes.subarray(0, LINE_BYTES)), LINE_BYTES] : [start, LINE_CHARACTERS];
  return `${text.replace(/\s*[\n\r]\s*/g, " ")}${bytes.length > shown ? "…" : ""}`;
}

/** Returns the properties that the publisher set on a message, as name-value pairs for display. */
export function propertiesOf(message: Stored): readonly (readonly [name: string, value: string])[] {
  const { contentType, responseTopic, correlationData, userProperties = [] } = message;
  const data = correlationData === undefined ? undefined : fromBase64(correlationData);
  const named = [
    ["Content type", contentType],
    ["Response topic", responseTopic],
    ["Correlation data", data && (textOf(data) ?? `${hexOf(data)} (hex)`)],
  ] as const;
  return [
    ...named.flatMap(([name, value]) => (value === undefined ? [] : [[name, value] as const])),
    ...userProperties,
  ];
}
