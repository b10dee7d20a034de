/**
 * A minimal `fetch` with which `broker.client` connects directly to the embedded broker. The global `fetch`
 * is not used, because:
 * - It may go through a proxy, which would see the broker's administrator secret.
 * - The application may have replaced it with a mock, a cache or a browser emulation.
 * - It refuses to connect to certain ports.
 */
import { Agent, type ClientRequest, type IncomingMessage } from "node:http";
import type { Fetch } from "jangada";
import { roundTrip } from "../base/runtime/http-request.ts";

type FetchResponse = Awaited<ReturnType<Fetch>>;

/**
 * The idle timeout of pooled connections. It is well below the broker's own, so that the client closes first.
 */
const IDLE_MS = 4_000;

export class DirectFetch {
  /**
   * A dedicated HTTP agent, because Node's global agent can be routed through a proxy by environment
   * variables.
   */
  readonly #agent = new Agent({ keepAlive: true, timeout: IDLE_MS });

  readonly fetch: Fetch = fetchWith(() => this.#agent);

  close(): void {
    this.#agent.destroy();
  }
}

/** Returns a `fetch` that uses `node:http`, with the agent that `agentOf` selects for each URL. */
export function fetchWith(agentOf: (url: URL) => Agent | Promise<Agent>): Fetch {
  return async (url, { method, headers, body, signal }) => {
    const agent = await agentOf(url);
    if (signal.aborted) throw signal.reason;
    // Give a string body the same default content type as `fetch` does.
    const type = typeof body === "string" && { "content-type": "text/plain;charset=UTF-8" };
    const all = { accept: "*/*", "user-agent": "node", ...type, ...headers };
    let response: IncomingMessage | undefined;
    const send = (request: ClientRequest): void => {
      // Destroy the request when `signal` is aborted, unless the whole response has arrived. The client
      // library aborts `signal` as cleanup even after a successful request. Destroying that request would
      // close a connection that could be reused.
      signal.addEventListener("abort", () => (response?.complete ? response.resume() : request.destroy()));
      // Send a string body as bytes. Given a string, Node would write the headers in the body's encoding,
      // UTF-8, instead of one byte per character.
      request.end(typeof body === "string" ? Buffer.from(body) : body);
    };
    response = await roundTrip(url.href, { agent, method, headers: all, send }).catch((cause) => {
      throw new TypeError("the request has failed", { cause });
    });
    return toFetchResponse(response.on("error", () => undefined));
  };
}

function toFetchResponse(message: IncomingMessage): FetchResponse {
  return {
    status: message.statusCode ?? 0,
    headers: { get: (name) => message.headersDistinct[name.toLowerCase()]?.join(", ") ?? null },
    body: {
      getReader() {
        const chunks = message[Symbol.asyncIterator]();
        return { read: () => chunks.next() };
      },
    },
  };
}
