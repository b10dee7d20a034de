/**
 * How `broker.client` reaches its broker. The host's `fetch` may lead to a proxy, which would see the administrator's secret. It may also
 * be a mock, a cache or the imitation of a browser, and it refuses some ports.
 */
import { Agent, type ClientRequest, type IncomingMessage } from "node:http";
import type { Fetch } from "jangada";
import { roundTrip } from "../base/runtime/http-request.js";

type Answer = Awaited<ReturnType<Fetch>>;

/** Well below the time after which the broker closes an idle connection. */
const IDLE_MS = 4_000;

export class DirectFetch {
  /** Node's global agent obeys the variables that name a proxy. */
  readonly #agent = new Agent({ keepAlive: true, timeout: IDLE_MS });

  readonly fetch: Fetch = async (url, { method, headers, body, signal }) => {
    if (signal.aborted) throw signal.reason;
    // As `fetch` does.
    const type = typeof body === "string" && { "content-type": "text/plain;charset=UTF-8" };
    const all = { accept: "*/*", "user-agent": "node", ...type, ...headers };
    let answer: IncomingMessage | undefined;
    const send = (request: ClientRequest): void => {
      // The client aborts every request in the end, and the connection of a whole answer can serve the next.
      signal.addEventListener("abort", () => (answer?.complete ? answer.resume() : request.destroy()));
      // With text, Node would send the headers in UTF-8 too.
      request.end(typeof body === "string" ? Buffer.from(body) : body);
    };
    answer = await roundTrip(url.href, { agent: this.#agent, method, headers: all, send }).catch((cause) => {
      throw new TypeError("the request has failed", { cause });
    });
    return answerOf(answer.on("error", () => undefined));
  };

  close(): void {
    this.#agent.destroy();
  }
}

function answerOf(message: IncomingMessage): Answer {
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
