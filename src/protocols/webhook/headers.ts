/**
 * Validates the custom headers that an operator adds to a webhook. Their values are secrets, so errors never
 * quote them.
 */
import { invalid, type JangadaError } from "../../base/errors.ts";

export type OwnHeaders = Readonly<Record<string, string>>;

const HEADERS_MAX = 32;
/**
 * The maximum total size of a webhook's custom header names and values. Many servers accept only 16 KiB of
 * request headers.
 */
const HEADER_BYTES_MAX = 8 * 1024;

/**
 * Matches a valid header name (RFC 9110, 5.1). It must start with a letter or digit, which excludes special
 * JavaScript keys such as `__proto__`.
 */
const NAME = /^[a-z\d][\w!#$%&'*+.^`|~-]{0,127}$/i;
const VALUE = /^[\t\x20-\x7e]+$/;
/**
 * Matches headers that an operator may not set: those that the node sets itself, and those that control the
 * request's framing or connection.
 */
const RESERVED =
  /^(host|content-(length|type|encoding)|transfer-encoding|connection|keep-alive|upgrade|expect|te|trailer|user-agent|accept|webhook-(id|timestamp|signature)|jangada-.*)$/i;

export function invalidHeaders(detail: string): JangadaError {
  return invalid(`headers: ${detail}`);
}

export function valueIn(headers: OwnHeaders, name: string): string | undefined {
  return Object.entries(headers).find(([other]) => other.toLowerCase() === name.toLowerCase())?.[1];
}

/** Validates a webhook's custom headers, and returns them with trimmed values. Throws `invalid_request`. */
export function checkedHeaders(given: OwnHeaders): OwnHeaders {
  const headers = Object.entries(given).map(([name, value]) => [name, value.trim()] as const);
  if (headers.length > HEADERS_MAX) throw invalidHeaders(`a webhook has at most ${HEADERS_MAX}`);
  const seen = new Set<string>();
  for (const [name, value] of headers) {
    // Do not quote an invalid name in the error, because it may be a whole header line that includes a
    // secret.
    if (!NAME.test(name))
      throw invalidHeaders(
        "a name has up to 128 letters, digits and dashes, such as X-Api-Key, and no colon",
      );
    if (RESERVED.test(name)) throw invalidHeaders(`${name} is for Jangada to set; leave it out`);
    if (seen.has(name.toLowerCase()))
      throw invalidHeaders(`${name} is there twice; give it once, with commas between its values`);
    if (!VALUE.test(value))
      throw invalidHeaders(`the value of ${name} must be one line of printable ASCII, and not empty`);
    seen.add(name.toLowerCase());
  }
  if (headers.flat().join("").length > HEADER_BYTES_MAX)
    throw invalidHeaders(`the names and values may have ${HEADER_BYTES_MAX} bytes together`);
  return Object.fromEntries(headers);
}
