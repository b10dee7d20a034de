/**
 * The opening handshake of a WebSocket (RFC 6455, 4.2), at GET /mqtt and under any other path, since clients have defaults of their own and proxies
 * prefixes. It is checked as strictly as a request that changes something: browsers ask nobody before they open one. What then travels on it is for
 * the edge that serves MQTT.
 */
import { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import type { FastifyInstance } from "fastify";
import WebSocket, { WebSocketServer } from "ws";
import { JangadaError } from "../../errors.js";
import { limits } from "../../limits.js";
import type { Cancel } from "../../runtime/clock.js";
import { type Channel, channelOf } from "../listen/channel.js";
import { requires } from "./access/requirement.js";
import { type HttpContext, strangersProblem } from "./context.js";
import type { Doors } from "./doors.js";
import { type Problem, problemBytes, problemOf } from "./problem.js";
import { schemas } from "./schemas.js";
import { pathOf } from "./topic-path.js";
import { CloseCode, WebSocketStream } from "./websocket-stream.js";

/** Serves MQTT on a stream of bytes; `address` is whom it connects. It listens to the stream's errors and ends it. */
export type ServeMqtt = (stream: Duplex, address: string, channel: Channel) => void;

const PATH = "/mqtt";
const VERSION = "13";
/** In the order in which we like them: MQTT 3.1.1 and 5.0 (MQTT-6.0.0-3), then what older clients call themselves. */
const SUBPROTOCOLS = ["mqtt", "mqttv3.1"] as const;
/** RFC 9110, 15.5.22 and 7.8; RFC 6455, 4.4. */
const UPGRADE_HEADERS = {
  Upgrade: "websocket",
  Connection: "Upgrade",
  "Sec-WebSocket-Version": VERSION,
} as const;
/** Finds clients that vanished without a word and asked for no keep-alive. */
const TCP_KEEP_ALIVE_MS = 60_000;

function isAskedFor({ method, url = "", headers, httpVersionMinor }: IncomingMessage): boolean {
  if (method !== "GET" || httpVersionMinor < 1 || headers.upgrade?.toLowerCase() !== "websocket")
    return false;
  // Some proxies put `Upgrade` on everything; only a client that means it has a key.
  return headers["sec-websocket-key"] !== undefined || pathOf(url) === PATH;
}

const asking = new WeakSet<IncomingMessage>();

/**
 * Node gives every request with `Upgrade` to the listener of that event, once there is one, and takes its connection away from HTTP. Clients
 * that offer HTTP/2 send that header with everything (RFC 9110, 7.8: a server may ignore it). So only a WebSocket counts
 * as one; all else stays an ordinary request.
 */
export class ServerRequest extends IncomingMessage {
  get upgrade(): boolean {
    return asking.has(this) && (this.method === "CONNECT" || isAskedFor(this));
  }

  /** Node's parser says whether the request asks for it. */
  set upgrade(isAsking: boolean | null) {
    if (isAsking === true) asking.add(this);
  }
}

/** What is wrong with the request, apart from what `ws` looks at: the key, and how headers are written. */
function refusalOf({ headers }: IncomingMessage): Problem | null {
  if (headers["sec-websocket-version"] !== VERSION) {
    return problemOf("upgrade_required", `Sec-WebSocket-Version is ${VERSION}`);
  }
  const offered = headers["sec-websocket-protocol"]?.split(",").map((name) => name.trim());
  if (offered !== undefined && SUBPROTOCOLS.some((name) => offered.includes(name))) return null;
  const detail =
    "WebSockets carry MQTT here: Sec-WebSocket-Protocol has to offer mqtt; messages without it are at GET /stream";
  return problemOf("invalid_request", detail);
}

/** Answers a request that asked for an upgrade, and whose connection Node has therefore taken away from HTTP, with a problem; counts it. */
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
  readonly #doors: Doors;
  readonly #serve: ServeMqtt;
  readonly #server: WebSocketServer;
  readonly #cancelPings: Cancel;

  constructor(context: HttpContext, doors: Doors, serve: ServeMqtt) {
    this.#context = context;
    this.#doors = doors;
    this.#serve = serve;
    this.#server = new WebSocketServer({
      noServer: true,
      // A payload may be most of a message, but a packet has to fit.
      maxPayload: Math.max(
        limits.webSocketMessageBytesMax,
        context.payloadBytesMax + 2 * limits.messagePropertiesBytesMax,
      ),
      // Deflating costs each connection hundreds of KiB, and what MQTT carries is small or compressed already. Without it there is no bomb.
      perMessageDeflate: false,
      handleProtocols: (offered) => SUBPROTOCOLS.find((name) => offered.has(name)) ?? false,
    });
    this.#server.on("wsClientError", ({ message }, _socket, request) => {
      refuseUpgrade(context, request, problemOf("invalid_request", message));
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

  /** Takes the sockets away. */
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
    if (this.#doors.isRefused(request.socket)) return problemOf("too_many_connections");
    return strangersProblem(this.#context, request, true) ?? refusalOf(request);
  }
}

/** Adds the route of requests that ask for no upgrade. */
export function addWebSocketRoute(app: FastifyInstance): void {
  app.get(PATH, requires("nothing", schemas.mqttOverWebSocket), async ({ raw }, reply) => {
    reply.headers(UPGRADE_HEADERS);
    if (raw.httpVersionMinor < 1) reply.header("Connection", "close");
    throw new JangadaError("upgrade_required");
  });
}
