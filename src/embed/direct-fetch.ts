/**
 * A minimal `fetch` with which `broker.client` connects directly to its broker. The application's global
 * `fetch` may use a proxy, which would see the administrator secret. It may also be a mock, a cache or a
 * browser emulation, and it blocks some ports.
 */
import { Agent, type ClientRequest, type IncomingMessage } from "node:http";
import type { Fetch } from "jangada";
import { roundTrip } from "../base/runtime/http-request.js";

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

  readonly fetch: Fetch = async (url, { method, headers, body, signal }) => {
    if (signal.aborted) throw signal.reason;
    // Give a string body the same default content type as `fetch` does.
    const type = typeof body === "string" && { "content-type": "text/plain;charset=UTF-8" };
    const all = { accept: "*/*", "user-agent": "node", ...type, ...headers };
    let response: IncomingMessage | undefined;
    const send = (request: ClientRequest): void => {
      // The Jangada client aborts the signal of every request in the end, even a finished one. Drain a
      // complete response instead of destroying the request, so that its connection can be reused.
      signal.addEventListener("abort", () => (response?.complete ? response.resume() : request.destroy()));
      // Send a string body as bytes. Given a string, Node would write the headers in the body's encoding,
      // UTF-8, instead of one byte per character.
      request.end(typeof body === "string" ? Buffer.from(body) : body);
    };
    response = await roundTrip(url.href, { agent: this.#agent, method, headers: all, send }).catch(
      (cause) => {
        throw new TypeError("the request has failed", { cause });
      },
    );
    return toFetchResponse(response.on("error", () => undefined));
  };

  close(): void {
    this.#agent.destroy();
  }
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
