/**
 * Builds the headers of a response whose body is a raw message payload. A publisher controls the bytes and
 * the content type, so the headers prevent browsers from executing it.
 */

/** Matches a valid HTTP media type (RFC 9110, 8.3.1). MQTT allows any text as a content type. */
const MEDIA_TYPE = /^[\w!#$%&'*+.^`|~-]+\/[\w!#$%&'*+.^`|~-]+(?: *;[ -~]*)?$/;
/**
 * Matches a `Content-Type` that a browser would run as a script. It matches anywhere in the value, because a
 * browser uses the last type of a list such as `text/plain, text/javascript`.
 */
const SCRIPT_TYPE = /(?:java|ecma|j|live)script/i;

export function payloadHeaders(given: string): Readonly<Record<string, string>> {
  const contentType = given.trim();
  return {
    "Content-Type": MEDIA_TYPE.test(contentType) ? contentType : "application/octet-stream",
    // Sandbox the response. A link or form can make a browser display it, and HTML or SVG must not run
    // scripts in the node's origin.
    "Content-Security-Policy": "sandbox; default-src 'none'",
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-store",
  };
}

/**
 * Returns the headers for a GET response whose body is a raw message payload. Any web page could name that
 * URL in an `<img>` or `<script>` tag, so this adds protection against both to `payloadHeaders`.
 */
export function loadedPayloadHeaders(contentType: string): Readonly<Record<string, string>> {
  return {
    // Serve a JavaScript payload as plain text, so that browsers refuse to run it. The dashboard's Content
    // Security Policy would not stop it, because that allows every script from this origin.
    ...payloadHeaders(SCRIPT_TYPE.test(contentType) ? "text/plain" : contentType),
    // Block other origins from embedding the payload, because CORS does not restrict image and script loads.
    "Cross-Origin-Resource-Policy": "same-origin",
  };
}
