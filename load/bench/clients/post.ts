/** Builds the text of an HTTP publish request. The body is either the payload itself or a template that contains the payload. */
import type { Address } from "../../lib/server.ts";

/** The placeholder for the payload in a route's `body`. */
export const PAYLOAD = "<payload>";

export interface PostRoute extends Address {
  readonly path: string;
  /** Extra header lines, each ending in CRLF. */
  readonly headers?: string;
  readonly body?: string;
}

export function postOf(
  { host, port, path, headers = "", body = PAYLOAD }: PostRoute,
  payload: string,
): string {
  const text = body.replace(PAYLOAD, payload);
  return `POST ${path} HTTP/1.1\r\nHost: ${host}:${port}\r\n${headers}Content-Type: application/json\r\nContent-Length: ${text.length}\r\n\r\n${text}`;
}
