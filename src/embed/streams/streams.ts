/** `jangada/streams`: streams the topics that an app has chosen to one of its readers. docs/frameworks.md is its manual. */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Http2ServerRequest, Http2ServerResponse } from "node:http2";
import type { Jangada } from "jangada";
import type { BrokerLogger } from "../broker.js";
import { NodeOutlet } from "./node-outlet.js";
import { serveStream } from "./serve.js";
import type { Awaitable, SigningOptions, StreamChoice } from "./types.js";
import { WebOutlet } from "./web-outlet.js";

export type { StreamChoice, StreamEvent, StreamOptions } from "./types.js";

export interface StreamSettings extends SigningOptions {
  /** Hears of refusals, of a broker that is away, and of messages that are left out. By default it is `console`. */
  readonly logger?: BrokerLogger | undefined;
}

/**
 * The response to a reader's request, for Hono, Next.js and other servers of standard requests. `choose` says what the reader gets, or
 * returns a response that refuses it. The stream has every message that is published after `choose` was called. Rejects only with what
 * `choose` throws, or for a mistake in the call.
 */
export function streamResponse(
  client: Jangada,
  request: Request,
  choose: StreamChoice | (() => Awaitable<StreamChoice | Response>),
  settings: StreamSettings = {},
): Promise<Response> {
  return new Promise((resolve, reject) => {
    if (typeof request?.headers?.get !== "function")
      throw new TypeError(
        "streamResponse takes a standard Request: c.req.raw in Hono. Express needs sendStream",
      );
    const outlet = new WebOutlet(request, resolve);
    const chosen = async (): Promise<unknown> => {
      const choice = typeof choose === "function" ? await choose() : choose;
      // Not by `instanceof`: servers replace the global class.
      if (typeof (choice as Response | undefined)?.status === "number") outlet.give(choice as Response);
      return choice;
    };
    const { method, url, headers } = request;
    const asked = { method, url, lastId: headers.get("last-event-id") ?? undefined };
    // A reader that has left before the stream began gets no other answer.
    const done = (): void => resolve(new Response(null, { status: 204 }));
    serveStream(client, asked, outlet, chosen, settings).then(done, reject);
  });
}

/**
 * The same for Express and for Node's own servers. `choose` may answer the request itself to refuse it. Resolves when the stream is over.
 */
export async function sendStream(
  client: Jangada,
  request: IncomingMessage | Http2ServerRequest,
  response: ServerResponse | Http2ServerResponse,
  choose: StreamChoice | (() => Awaitable<StreamChoice | ServerResponse | Http2ServerResponse | undefined>),
  settings: StreamSettings = {},
): Promise<void> {
  if (typeof response?.writeHead !== "function")
    throw new TypeError(
      "sendStream takes Node's request and response. A standard Request needs streamResponse",
    );
  // Express takes the path at which a router is mounted out of `url`.
  const { method, originalUrl, url, headers }: IncomingMessage & { originalUrl?: string } =
    request as IncomingMessage;
  const asked = { method, url: originalUrl ?? url ?? "/", lastId: headers["last-event-id"]?.toString() };
  const outlet = new NodeOutlet(request as IncomingMessage, response as ServerResponse);
  await serveStream(client, asked, outlet, typeof choose === "function" ? choose : () => choose, settings);
}
