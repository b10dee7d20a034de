/**
 * The entry point of `jangada/streams`, with which an app streams topics to its own clients as Server-Sent
 * Events. See docs/web/frameworks.md.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Http2ServerRequest, Http2ServerResponse } from "node:http2";
import type { Jangada, Schema } from "jangada";
import type { BrokerLogger } from "../broker.ts";
import { NodeOutlet } from "./node-outlet.ts";
import { serveStream } from "./serve.ts";
import type { Awaitable, SigningOptions, StreamChoice } from "./types.ts";
import { WebOutlet } from "./web-outlet.ts";

export type { StreamChoice, StreamEvent, StreamOptions, StreamTopic } from "./types.ts";

export interface StreamSettings extends SigningOptions {
  /**
   * The logger for rejected streams, an unreachable broker and skipped messages. The default is `console`.
   */
  readonly logger?: BrokerLogger | undefined;
}

/**
 * Returns a `Response` that streams topics as Server-Sent Events, for Hono, Next.js and other servers based
 * on the Fetch API. `choose` selects the topics, or returns its own response to reject the request. The
 * stream includes every message published after `choose` was called. The promise rejects if `choose` throws,
 * the arguments are invalid, or `client` may not access the secret that the broker stores for signing event
 * ids.
 */
export function streamResponse<Of extends Schema | undefined = Schema | undefined>(
  client: Jangada,
  request: Request,
  choose: StreamChoice<Of> | (() => Awaitable<StreamChoice<Of> | Response>),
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
      // Detect a `Response` without `instanceof`, because some servers replace the global class.
      if (typeof (choice as Response | undefined)?.status === "number") outlet.give(choice as Response);
      return choice;
    };
    const { method, url, headers } = request;
    const asked = { method, url, header: (name: string) => headers.get(name) ?? undefined };
    // If the client disconnected before the stream started, no `Response` was created, so resolve with an
    // empty one.
    const done = (): void => resolve(new Response(null, { status: 204 }));
    serveStream(client, asked, outlet, chosen, settings).then(done, reject);
  });
}

/**
 * Streams topics as Server-Sent Events, for Express and Node's own HTTP servers. `choose` selects the topics,
 * or sends its own response to reject the request. Resolves when the stream has ended.
 */
export async function sendStream<Of extends Schema | undefined = Schema | undefined>(
  client: Jangada,
  request: IncomingMessage | Http2ServerRequest,
  response: ServerResponse | Http2ServerResponse,
  choose:
    | StreamChoice<Of>
    | (() => Awaitable<StreamChoice<Of> | ServerResponse | Http2ServerResponse | undefined>),
  settings: StreamSettings = {},
): Promise<void> {
  if (typeof response?.writeHead !== "function")
    throw new TypeError(
      "sendStream takes Node's request and response. A standard Request needs streamResponse",
    );
  // Prefer `originalUrl`, because Express strips a router's mount path from `url`.
  const { method, originalUrl, url, headers }: IncomingMessage & { originalUrl?: string } =
    request as IncomingMessage;
  const asked = {
    method,
    url: originalUrl ?? url ?? "/",
    header: (name: string) => headers[name]?.toString(),
  };
  const outlet = new NodeOutlet(request as IncomingMessage, response as ServerResponse);
  await serveStream(client, asked, outlet, typeof choose === "function" ? choose : () => choose, settings);
}
