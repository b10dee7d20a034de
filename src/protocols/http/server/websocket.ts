/**
 * The WebSocket handshake (RFC 6455, 4.2), at /mqtt or any other path, since clients and proxies differ. Its origin is
 * checked like that of a write, because browsers send no preflight. The MQTT server gets the resulting stream.
 */
import { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import WebSocket, { WebSocketServer } from "ws";
import * as z from "zod";
import { JangadaError } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import type { Cancel } from "../../../base/runtime/clock.js";
import { type Channel, channelOf } from "../../listen/channel.js";
import { type HttpContext, originProblem } from "../context.js";
import { type Problem, problemBytes, problemOf } from "../problem.js";
import { pathOf } from "../request/topic-path.js";
import type { Route } from "../routes/route.js";
import type { Connections } from "./connections.js";
import { CloseCode, WebSocketStream } from "./websocket-stream.js";

/** Serves MQTT on a byte stream from the client at `address`. Must handle the stream's errors and end it. */
export type ServeMqtt = (stream: Duplex, address: string, channel: Channel) => void;

const PATH = "/mqtt";
const VERSION = "13";
/** By preference: MQTT 3.1.1 and 5.0 (MQTT-6.0.0-3), then the name that older clients use. */
const SUBPROTOCOLS = ["mqtt", "mqttv3.1"] as const;
/** RFC 9110, 15.5.22 and 7.8; RFC 6455, 4.4. */
const UPGRADE_HEADERS = {
  Upgrade: "websocket",
  Connection: "Upgrade",
  "Sec-WebSocket-Version": VERSION,
} as const;
/** Detects vanished clients that use no MQTT keep-alive. */
const TCP_KEEP_ALIVE_MS = 60_000;

/** Whether an edge asks for a connection to this member (src/replica/feed/net/proof.ts). Only at its path, so that a proxy's rules for paths hold. */
export function isFromEdge({ method, url, headers }: IncomingMessage): boolean {
  return method === "GET" && headers.upgrade === "jangada-edge" && url === "/cluster/edges";
}

function isAskedFor({ method, url = "", headers, httpVersionMinor }: IncomingMessage): boolean {
  if (method !== "GET" || httpVersionMinor < 1 || headers.upgrade?.toLowerCase() !== "websocket")
    return false;
  // Some proxies add `Upgrade` to every request; only a real handshake has a key.
  return headers["sec-websocket-key"] !== undefined || pathOf(url) === PATH;
}

const asking = new WeakSet<IncomingMessage>();

/**
 * Node gives every request with `Upgrade` to the listener of that event, once there is one, and takes its connection away from HTTP. Clients
 * that offer HTTP/2 send that header with everything (RFC 9110, 7.8: a server may ignore it). So only a WebSocket and an edge count
 * as one; all else stays an ordinary request.
 */
export class ServerRequest extends IncomingMessage {
  get upgrade(): boolean {
    return asking.has(this) && (this.method === "CONNECT" || isAskedFor(this) || isFromEdge(this));
  }

  /** Set by Node's parser. */
  set upgrade(isAsking: boolean | null) {
    if (isAsking === true) asking.add(this);
  }
}

/** Checks version and subprotocol; `ws` checks the key and the header syntax. */
function refusalOf({ headers }: IncomingMessage): Problem | null {
  if (headers["sec-websocket-version"] !== VERSION) {
    return problemOf("upgrade_required", `Sec-WebSocket-Version is ${VERSION}`);
  }
  const offered = headers["sec-websocket-protocol"]?.split(",").map((name) => name.trim());
  if (offered !== undefined && SUBPROTOCOLS.some((name) => offered.includes(name))) return null;
  const detail =
    "WebSockets carry MQTT here, so Sec-WebSocket-Protocol has to offer mqtt; to read messages without MQTT, use GET /stream";
  return problemOf("invalid_request", detail);
}

/** Counts and refuses an upgrade request on its bare socket, which Node has detached from HTTP. */
export function refuseUpgrade(
  { cors, metrics }: Pick<HttpContext, "cors" | "metrics">,
  { socket, headers: { origin } }: IncomingMessage,
  problem: Problem,
): void {
  metrics.refused(problem.code);
  const extra = problem.code === "upgrade_required" ? UPGRADE_HEADERS : {};
  // Node took its own listeners off.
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
      // A message must fit a whole packet with the largest payload.
      maxPayload: Math.max(
        limits.webSocketMessageBytesMax,
        context.payloadBytesMax + 2 * limits.messagePropertiesBytesMax,
      ),
      // Deflate costs each connection hundreds of KiB and allows decompression bombs, while payloads are mostly small
      // or compressed.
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

  /** Serves a request that asks for an upgrade; `head` are the bytes behind it. */
  upgrade(request: IncomingMessage, head: Buffer): void {
    const problem = this.#problemOf(request);
    if (problem === null) this.#open(request, head);
    else refuseUpgrade(this.#context, request, problem);
  }

  /** Ends every connection that is still open. */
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
    this.#server.handleUpgrade(request, socket, head, (webSocket) => {
      socket.setKeepAlive(true, TCP_KEEP_ALIVE_MS);
      const stream = new WebSocketStream({
        webSocket,
        socket,
        closeCode: () => (isStopping() ? CloseCode.GoingAway : CloseCode.Normal),
        onRefused: (code) => metrics.refused(code),
      });
      // A browser shows its certificate for the pages of any site.
      const channel = channelOf(socket, cors.takesCookies(request.headers));
      this.#serve(stream, `${socket.remoteAddress ?? "?"}:${socket.remotePort ?? "?"}`, channel);
    });
  }

  #problemOf(request: IncomingMessage): Problem | null {
    if (this.#context.isStopping()) return problemOf("shutting_down");
    if (this.#connections.isRefused(request.socket)) return problemOf("too_many_connections");
    return originProblem(this.#context, request, true) ?? refusalOf(request);
  }
}

/** Describes the handshake, and answers the requests that ask for no upgrade. */
export const webSocketRoute: Route = {
  operationId: "mqttOverWebSocket",
  method: "GET",
  path: PATH,
  tag: "streams",
  summary: "MQTT over WebSocket (RFC 6455), in binary messages; under every other path too",
  requires: "nothing",
  headers: {
    "Sec-WebSocket-Protocol": z.string().optional().describe("Offers `mqtt`, or `mqttv3.1`."),
    Origin: z
      .string()
      .optional()
      .describe("That of a web page has to be this node's own, or named in `--cors-origins`."),
  },
  answers: [{ status: 101, description: "MQTT packets from now on." }],
  errors: ["invalid_request", "forbidden", "upgrade_required", "too_many_connections"],
  async serve({ raw }, reply) {
    reply.headers(UPGRADE_HEADERS);
    if (raw.httpVersionMinor < 1) reply.header("Connection", "close");
    throw new JangadaError("upgrade_required");
  },
};
