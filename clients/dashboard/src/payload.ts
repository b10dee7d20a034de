/** Pure functions that format payloads for display. */
import { withoutColours } from "../../../src/base/readings/ansi.ts";
import { isJson, JSON_TOKEN } from "../../../src/base/readings/fields.ts";

const DEPTH_MAX = 20;
const HEX_ROW_BYTES = 8;

/**
 * Decodes the bytes as UTF-8, and applies `clean`. Returns `null` if they are invalid, or if control
 * characters other than white space remain.
 */
export function textOf(bytes: Uint8Array, clean = (text: string): string => text): string | null {
  try {
    const text = clean(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
    return /[^\P{Cc}\t\n\r]/u.test(text) ? null : text;
  } catch {
    return null;
  }
}

/**
 * Indents valid JSON, which may be truncated. Changes only white space, because parsing would round numbers
 * above 2^53, reorder keys and drop duplicate keys.
 */
function indented(json: string): string {
  let depth = 0;
  const newLine = (step: number): string => {
    depth += step;
    return `\n${"  ".repeat(Math.min(depth, DEPTH_MAX))}`;
  };
  const spaced = (token: string): string => {
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    if (token === ",") return token + newLine(0);
    return token === ":" ? ": " : token;
  };
  return (json.match(JSON_TOKEN) ?? []).map(spaced).join("");
}

export function hexOf(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
}

/** Returns a hex dump with offsets and printable ASCII, in rows narrow enough for a phone. */
function hexDump(bytes: Uint8Array): string {
  const rows: string[] = [];
  for (let at = 0; at < bytes.length; at += HEX_ROW_BYTES) {
    const row = bytes.subarray(at, at + HEX_ROW_BYTES);
    const letters = String.fromCharCode(...row).replace(/[^ -~]/g, ".");
    rows.push(`${at.toString(16).padStart(4, "0")}  ${hexOf(row).padEnd(3 * HEX_ROW_BYTES)} ${letters}`);
  }
  return rows.join("\n");
}

/**
 * The display modes for a payload. `formatted` indents JSON, removes colour codes from text, and shows
 * binary data as hex.
 */
export const PAYLOAD_FORMS = ["formatted", "text", "hex"] as const;
export type PayloadForm = (typeof PAYLOAD_FORMS)[number];

export interface ShownPayload {
  readonly kind: "json" | "text" | "hex";
  readonly text: string;
  readonly isCut: boolean;
}

/**
 * Formats a payload for display. Text is truncated to `lengthMax` characters, and binary data to a hex dump
 * of similar size.
 */
export function shownPayload(bytes: Uint8Array, form: PayloadForm, lengthMax: number): ShownPayload {
  const text =
    form === "hex" ? null : form === "text" ? new TextDecoder().decode(bytes) : textOf(bytes, withoutColours);
  if (text === null) {
    const part = bytes.subarray(0, lengthMax / HEX_ROW_BYTES);
    return { kind: "hex", text: hexDump(part), isCut: part.length < bytes.length };
  }
  const part = text.slice(0, lengthMax);
  const isCut = text.length > lengthMax;
  return form === "formatted" && isJson(text)
    ? { kind: "json", text: indented(part), isCut }
    : { kind: "text", text: part, isCut };
}
