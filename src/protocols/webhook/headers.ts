/** The headers that an operator adds to a webhook's requests. Their values are secrets, so no error here repeats one. */
import { invalid, type JangadaError } from "../../base/errors.js";

export type OwnHeaders = Readonly<Record<string, string>>;

const HEADERS_MAX = 32;
/** Of all names and values. Many servers take no more than 16 KiB for the whole head of a request. */
const HEADER_BYTES_MAX = 8 * 1024;

/** RFC 9110, 5.1, without the names that JavaScript's objects treat specially. */
const NAME = /^[a-z\d][\w!#$%&'*+.^`|~-]{0,127}$/i;
const VALUE = /^[\t\x20-\x7e]+$/;
/** What every push has, and what would change how the request or its connection is read. */
const RESERVED =
  /^(host|content-(length|type|encoding)|transfer-encoding|connection|keep-alive|upgrade|expect|te|trailer|user-agent|accept|webhook-(id|timestamp|signature)|jangada-.*)$/i;

export function invalidHeaders(detail: string): JangadaError {
  return invalid(`headers: ${detail}`);
}

export function valueIn(headers: OwnHeaders, name: string): string | undefined {
  return Object.entries(headers).find(([other]) => other.toLowerCase() === name.toLowerCase())?.[1];
}

/** Trims the values. Throws `invalid_request`. */
export function checkedHeaders(given: OwnHeaders): OwnHeaders {
  const headers = Object.entries(given).map(([name, value]) => [name, value.trim()] as const);
  if (headers.length > HEADERS_MAX) throw invalidHeaders(`a webhook has at most ${HEADERS_MAX}`);
  const seen = new Set<string>();
  for (const [name, value] of headers) {
    // A bad name may be a whole line, with its secret.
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
