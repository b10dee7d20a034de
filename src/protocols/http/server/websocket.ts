/**
 * Performs the WebSocket handshake (RFC 6455, 4.2), and passes the resulting stream to the MQTT server. Any
 * path is accepted, not only `/mqtt`, because clients and proxies use different ones. `Origin` is checked as
 * for a write request, because browsers send no CORS preflight for WebSockets.
 */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import WebSocket, { WebSocketServer } from "ws";
import * as z from "zod";
import { JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { Cancel } from "../../../base/runtime/clock.ts";
import { type Channel, channelOf } from "../../listen/channel.ts";
import { type HttpContext, originProblem } from "../context.ts";
import { type HttpProblem, problemBytes, problemOf } from "../problem.ts";
import { pathOf } from "../request/topic-path.ts";
import type { Route } from "../routes/route.ts";
import type { Connections } from "./connections.ts";
import { acceptWebSocket, CloseCode, type WebSocketStreamOptions } from "./websocket-stream.ts";

/** Serves MQTT on a byte stream from the client at `address`. Must handle the stream's errors and end it. */
export type ServeMqtt = (stream: Duplex, address: string, channel: Channel) => void;

const PATH = "/mqtt";
const VERSION = "13";
/**
 * The supported subprotocols in order of preference: the name for MQTT 3.1.1 and 5.0 (MQTT-6.0.0-3), then the
 * name that older clients use.
 */
const SUBPROTOCOLS = ["mqtt", "mqttv3.1"] as const;
/** The headers of a 426 Upgrade Required response (RFC 9110, 15.5.22 and 7.8; RFC 6455, 4.4). */
const UPGRADE_HEADERS = {
  Upgrade: "websocket",
  Connection: "Upgrade",
  "Sec-WebSocket-Version": VERSION,
} as const;
/**
 * The idle time before TCP keep-alive probes start. They detect dead clients that do not use MQTT keep-alive.
 */
const TCP_KEEP_ALIVE_MS = 60_000;

/**
 * Returns whether this is the HTTP upgrade request with which an edge node connects to a cluster member
 * (src/replica/feed/net/proof.ts). The path must be exactly `/cluster/edges`, so that a reverse proxy can
 * keep such connections out by blocking that path.
 */
export function isFromEdge({ method, url, headers }: IncomingMessage): boolean {
  return method === "GET" && headers.upgrade === "jangada-edge" && url === "/cluster/edges";
}

function isWebSocketUpgrade({ method, url = "", headers, httpVersionMinor }: IncomingMessage): boolean {
  if (method !== "GET" || httpVersionMinor < 1 || headers.upgrade?.toLowerCase() !== "websocket")
    return false;
  // On paths other than /mqtt, treat a request as a WebSocket handshake only if it has `Sec-WebSocket-Key`.
  // Some proxies add `Upgrade: websocket` to every request.
  return headers["sec-websocket-key"] !== undefined || pathOf(url) === PATH;
}

/**
 * Returns whether to honour a request's `Upgrade` header, which is only for a WebSocket or an edge node's connection
 * (RFC 9110, 7.8). Some clients send `Upgrade: h2c` with every request, and those requests must be served as usual.
 */
export function shouldUpgrade(request: IncomingMessage): boolean {
  return isWebSocketUpgrade(request) || isFromEdge(request);
}

/**
 * Returns the error response for an unsupported WebSocket version or subprotocol, or else `null`. `ws` checks
 * the key and the header syntax.
 */
function checkHandshake({ headers }: IncomingMessage): HttpProblem | null {
  if (headers["sec-websocket-version"] !== VERSION) {
    return problemOf("upgrade_required", `Sec-WebSocket-Version is ${VERSION}`);
  }
  const offered = headers["sec-websocket-protocol"]?.split(",").map((name) => name.trim());
  if (offered !== undefined && SUBPROTOCOLS.some((name) => offered.includes(name))) return null;
  const detail =
    "WebSockets carry MQTT here, so Sec-WebSocket-Protocol has to offer mqtt; to read messages without MQTT, use GET /stream";
  return problemOf("invalid_request", detail);
}

/**
 * Rejects an upgrade request and counts the error. The response is written directly to the socket, which Node
 * has detached from HTTP.
 */
export function refuseUpgrade(
  { cors, metrics }: Pick<HttpContext, "cors" | "metrics">,
  { socket, headers: { origin } }: IncomingMessage,
  problem: HttpProblem,
): void {
  metrics.refused(problem.code);
  const extra = problem.code === "upgrade_required" ? UPGRADE_HEADERS : {};
  // Handle socket errors here, because Node removes its own listeners on an upgrade.
  socket.on("error", () => socket.destroy());
  socket.resume();
  const headers = { ...problem.headers, ...cors.headersFor(origin), ...extra };
  socket.end(problemBytes({ ...problem, headers }), () => socket.destroy());
}

export class WebSockets {
  readonly #context: HttpContext;
  readonly #connections: Connections;
  readonly #serve: ServeMqtt;
  readonly #server: WebSocketServer;
  readonly #cancelPings: Cancel;

  constructor(context: HttpContext, connections: Connections, serve: ServeMqtt) {
    this.#context = context;
    this.#connections = connections;
    this.#serve = serve;
    this.#server = new WebSocketServer({
      noServer: true,
      // The stream answers pings itself, so that unread pongs cannot pile up.
      autoPong: false,
      // Disable compression. It costs hundreds of KiB per connection and allows decompression bombs, and most
      // payloads are small or already compressed.
      perMessageDeflate: false,
      handleProtocols: (offered) => SUBPROTOCOLS.find((name) => offered.has(name)) ?? false,
    });
    this.#server.on("wsClientError", ({ message }, _socket, request) => {
      refuseUpgrade(context, request, problemOf("invalid_request", message));
    });
    this.#server.on("headers", (lines, request) => {
      const setHeader = (name: string, value: string): number => lines.push(`${name}: ${value}`);
      context.unknownParameters.report(request, webSocketRoute, { setHeader });
    });
    this.#cancelPings = context.clock.every(limits.webSocketPingPeriodMs, () => {
      for (const webSocket of this.#server.clients) {
        if (webSocket.readyState === WebSocket.OPEN) webSocket.ping();
      }
    });
  }

  /**
   * Accepts or rejects a WebSocket upgrade request. `head` holds the bytes already received after the
   * headers.
   */
  upgrade(request: IncomingMessage, head: Buffer): void {
    const problem = this.#problemOf(request);
    if (problem === null) this.#open(request, head);
    else refuseUpgrade(this.#context, request, problem);
  }

  /** Stops sending pings, and starts the closing handshake of every open WebSocket. */
  close(): void {
    this.#cancelPings();
    for (const webSocket of this.#server.clients) webSocket.close(CloseCode.GoingAway);
  }

  terminate(): void {
    for (const webSocket of this.#server.clients) webSocket.terminate();
  }

  #open(request: IncomingMessage, head: Buffer): void {
    const { socket } = request;
    const { cors, isStopping, metrics } = this.#context;
    const options: WebSocketStreamOptions = {
      socket,
      head,
      closeCode: () => (isStopping() ? CloseCode.GoingAway : CloseCode.Normal),
      onRefused: (code) => metrics.refused(code),
    };
    acceptWebSocket(this.#server, request, options, (stream) => {
      socket.setTimeout(0).setNoDelay().setKeepAlive(true, TCP_KEEP_ALIVE_MS);
      // Ignore the client certificate for untrusted origins, because a browser presents it on behalf of any
      // site's pages.
      const channel = channelOf(socket, cors.takesCookies(request.headers));
      this.#serve(stream, `${socket.remoteAddress ?? "?"}:${socket.remotePort ?? "?"}`, channel);
    });
  }

  #problemOf(request: IncomingMessage): HttpProblem | null {
    if (this.#context.isStopping()) return problemOf("shutting_down");
    if (this.#connections.isRefused(request.socket)) return problemOf("too_many_connections");
    return originProblem(this.#context, request, true) ?? checkHandshake(request);
  }
}

/**
 * Documents the WebSocket handshake in the OpenAPI, and responds with 426 to requests that do not ask for an
 * upgrade.
 */
export const webSocketRoute: Route = {
  operationId: "mqttOverWebSocket",
  method: "GET",
  path: PATH,
  tag: "streams",
  summary:
    "Opens an MQTT over WebSocket connection (RFC 6455) with binary messages; any other path also works",
  requires: "nothing",
  headers: {
    "Sec-WebSocket-Protocol": z
      .string()
      .optional()
      .describe("The offered subprotocols, which must include `mqtt` or `mqttv3.1`."),
    Origin: z
      .string()
      .optional()
      .describe("The web page's origin, which must be the node's own or be listed in `--cors-origins`."),
  },
  responses: [{ status: 101, description: "The connection is now a WebSocket that carries MQTT packets." }],
  errors: ["invalid_request", "forbidden", "upgrade_required", "too_many_connections"],
  async serve({ raw }, reply) {
    reply.headers(UPGRADE_HEADERS);
    if (raw.httpVersionMinor < 1) reply.header("Connection", "close");
    throw new JangadaError("upgrade_required");
  },
};
