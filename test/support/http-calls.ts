/** The HTTP requests that many tests make. */
import { expect } from "vitest";
import type { Address } from "../../load/lib/server.ts";
import { jsonOf } from "./answers.ts";

type Headers = Record<string, string>;
/** The arguments of a publish request. `query` must begin with "?". */
type Message = [topic: string, body: string | Uint8Array, query?: string, headers?: Headers];

export const urlOf = ({ http }: { readonly http: Address }): string => `http://${http.host}:${http.port}`;

export function basicAuth(
  user: string,
  password: string,
  encoding: BufferEncoding = "utf8",
): { authorization: string } {
  return { authorization: `Basic ${Buffer.from(`${user}:${password}`, encoding).toString("base64")}` };
}

/** Sends a request, where `line` is "METHOD /path". The body is sent as JSON; text and bytes are sent unchanged. */
export function sendJson(url: string, line: string, sent?: unknown, headers: object = {}): Promise<Response> {
  const [method = "", path] = line.split(" ");
  const body = typeof sent === "string" || Buffer.isBuffer(sent) ? sent : JSON.stringify(sent);
  const type = sent === undefined ? {} : { "content-type": "application/json" };
  return fetch(`${url}${path}`, { method, headers: { ...type, ...headers }, body });
}

/** Sends a publish request, and returns the response unchecked. */
export function postMessage(
  url: string,
  ...[topic, body, query = "", headers = {}]: Message
): Promise<Response> {
  return fetch(`${url}/topics/${encodeURIComponent(topic)}/messages${query}`, {
    method: "POST",
    body,
    headers,
  });
}

/** Publishes a message, asserts that it was stored, and returns its id. */
export async function publishMessage(url: string, ...message: Message): Promise<string> {
  const response = await postMessage(url, ...message);
  const { id, detail } = await jsonOf(response);
  expect(response.status, detail).toBe(201);
  return id;
}

/** Request helpers bound to one server. `url` is a function because a hook starts the server later. */
export function callsTo(url: () => string) {
  return {
    get: (path: string, headers: Headers = {}) => fetch(`${url()}${path}`, { headers }),
    send: (method: string, path: string, body?: unknown, headers?: Headers) =>
      sendJson(url(), `${method} ${path}`, body, headers),
    post: (...message: Message) => postMessage(url(), ...message),
    publish: (...message: Message) => publishMessage(url(), ...message),
  };
}
