/** The headers of an answer whose body is a payload: a publisher has chosen its bytes and its type, so no browser may run it. */

/** MQTT takes any text as a content type, and HTTP only this (RFC 9110, 8.3.1). */
const MEDIA_TYPE = /^[\w!#$%&'*+.^`|~-]+\/[\w!#$%&'*+.^`|~-]+(?: *;[ -~]*)?$/;
/** Anywhere in the text, since of several types with commas between them a browser takes the last. */
const SCRIPT_TYPE = /(?:java|ecma|j|live)script/i;

export function payloadHeaders(given: string): Readonly<Record<string, string>> {
  const contentType = given.trim();
  return {
    "Content-Type": MEDIA_TYPE.test(contentType) ? contentType : "application/octet-stream",
    // A link or a form can make a browser show the answer. HTML or SVG must not run with the node's origin.
    "Content-Security-Policy": "sandbox; default-src 'none'",
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-store",
  };
}

/** For the answer to a GET, which a page can also load as a picture or a script. */
export function loadedPayloadHeaders(contentType: string): Readonly<Record<string, string>> {
  return {
    // The node's own pages trust every script of their origin.
    ...payloadHeaders(SCRIPT_TYPE.test(contentType) ? "text/plain" : contentType),
    // Such a load needs no permission by CORS.
    "Cross-Origin-Resource-Policy": "same-origin",
  };
}
