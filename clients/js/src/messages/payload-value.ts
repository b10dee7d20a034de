/** Decides which value a payload stands for. */

/** The content type of a string that would otherwise be read as a number, or as other JSON that is no object. */
export const STRING_TYPE = "text/plain; type=string";
export const JSON_TYPE = "application/json";
const ANY_JSON_TYPE = /^application\/(?:[^;]+\+)?json\s*(?:;|$)/i;

export interface Encoded {
  readonly contentType?: string | undefined;
  text(): string;
  /** It is absent if the payload is certainly UTF-8. */
  bytes?(): Uint8Array;
}

/** Parses a payload as JSON. Throws if it is not, as for bytes that are not UTF-8. */
export function jsonIn(payload: Encoded, text = payload.text()): unknown {
  // Only a text with a replacement character can come from other bytes.
  const bytes = text.includes("\ufffd") ? payload.bytes?.() : undefined;
  try {
    if (bytes !== undefined) new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch (cause) {
    throw new SyntaxError("the payload is not UTF-8", { cause });
  }
  return JSON.parse(text);
}

/**
 * Returns a payload's value: `undefined` if it is empty, its JSON, or else its text, because devices send unquoted
 * words such as ON. A bare number and a marked string have a second value, for a schema that wants the other type.
 */
export function valuesIn(payload: Encoded): readonly [value: unknown, other?: unknown] {
  const { contentType = "" } = payload;
  const text = payload.text();
  if (text === "") return [undefined];
  let value: unknown;
  try {
    value = jsonIn(payload, text);
  } catch {
    return [text];
  }
  if (value instanceof Object) return [value];
  if (contentType === STRING_TYPE) return [text, value];
  return typeof value === "string" || ANY_JSON_TYPE.test(contentType) ? [value] : [value, text];
}

/** Returns the value of a text that has no content type. */
export function valueIn(text: string): unknown {
  return valuesIn({ text: () => text })[0];
}

/** Returns whether a string needs `STRING_TYPE` to arrive as it is. One that holds an object is read as that object. */
export function needsStringType(text: string): boolean {
  // Most texts are not JSON, which is much faster to see here than from an exception.
  return /^\s*(?:[-\d"]|true|false|null)/.test(text) && valueIn(text) !== text;
}
