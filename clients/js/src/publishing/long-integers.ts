/** Keeps the digits of integers that JavaScript rounds, such as 64-bit ids, when a stored value is written back. */
import { refuse } from "../base/options.ts";

interface SourceAccess {
  parse(
    text: string,
    reviver: (key: string, value: unknown, context?: { source?: string }) => unknown,
  ): unknown;
  rawJSON(source: string): unknown;
}

/**
 * Returns `json` with each rounded integer of the JSON text `stored` as it was written there. Throws `invalid_request`
 * if two of them round to the same number, or the runtime cannot show their digits.
 */
export function withStoredDigits(json: string, stored: string): string {
  if (!/(?:^|[:,[])\s*-?\d{16}/.test(stored)) return json;
  const access = JSON as unknown as SourceAccess;
  const digits = new Map<unknown, string | undefined>();
  try {
    access.parse(stored, (_, value, { source } = {}) => {
      if (!Number.isInteger(value) || Number.isSafeInteger(value)) return;
      digits.set(value, digits.has(value) && digits.get(value) !== source ? undefined : source);
    });
  } catch {
    // A stored text that is not JSON has no numbers.
    return json;
  }
  return JSON.stringify(JSON.parse(json), (_, value: unknown) => {
    if (!digits.has(value)) return value;
    const source = digits.get(value);
    if (source !== undefined) return access.rawJSON(source);
    return refuse(`the value has an integer near ${value} that would lose digits here: change it with patch`);
  });
}
