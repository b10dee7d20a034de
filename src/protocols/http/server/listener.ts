/**
 * Owns the HTTP and HTTPS ports, which open at the very beginning of startup. Until the HTTP server takes
 * over, which may require a cluster quorum, `/healthz` succeeds and all other requests get `not_ready`.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { limits } from "../../../base/limits/limits.ts";
import { type Logger, silentLogger } from "../../../base/runtime/logger.ts";
import { startsOpen } from "../../../config/hosts.ts";
import { joinPeer } from "../../../config/peer-address.ts";
import { Ports, type TransportOptions } from "../../listen/ports.ts";
import type { SocketBudget } from "../../socket-budget.ts";
import { type ArrivalSettings, hostNamesOf, takesAnyNameIfClosed } from "../access/arrival-check.ts";
import type { HttpContext } from "../context.ts";
import { refuseUnread } from "../linger.ts";
import { type HttpProblem, problemBytes, problemOf } from "../problem.ts";
import { Cors } from "../request/origins.ts";
import { Connections, type HttpConnectionOptions, REFUSED_AT_ONCE_MAX } from "./connections.ts";
import { Http2Connections } from "./http2.ts";
import { areListenersAsExpected, type ShortcutOptions, Shortcuts } from "./shortcut.ts";
import { refuseUpgrade, shouldUpgrade } from "./websocket.ts";

export interface HttpListenerOptions extends HttpConnectionOptions, TransportOptions, ArrivalSettings {
  /** The TCP port to listen on, or 0 for any free port. */
  readonly port: number;
  /** The limit on open sockets that all protocol servers share. */
  readonly sockets: SocketBudget;
  readonly publishedHost?: string | null;
  /** The timeout for receiving a request's headers. Defaults to `limits.connectTimeoutMs`. */
  readonly headersTimeoutMs?: number;
  readonly logger?: Logger;
  /** Describes which cluster members the starting node is waiting for, for the `not_ready` error. */
  readonly waiting?: () => string;
}

/** The callbacks that serve the requests arriving on the node's HTTP and HTTPS ports. */
export interface HttpHandler {
  /** Handles a request. `before` is the previous response on the same connection, if any. */
  respond(request: IncomingMessage, response: ServerResponse, before: ServerResponse | undefined): void;
  /**
   * Tries to handle a publish request that was parsed straight from the socket, bypassing Node's HTTP server
   * for speed. Returns false if that server must handle the request after all.
   */
  readonly take: ShortcutOptions["take"];
  /**
   * Takes over the connection of an HTTP upgrade request. `head` holds the bytes already received after the
   * headers.
   */
  upgrade(request: IncomingMessage, head: Buffer): void;
}

const STARTING = problemOf(
  "not_ready",
  "the node is starting: it waits for a majority of its cluster, or is catching up",
);
const NEEDS_TLS = problemOf("invalid_request", "this port speaks TLS: use https:// or wss://");
const NO_SHORTCUT =
  "publishes over HTTP work, but are slower than usual: the fast path does not support this release of Node, or a monitoring agent has patched Node's HTTP server";
const ALIVE = JSON.stringify({ status: "ok" });

export class HttpListener {
  /** Node's HTTP server. It never listens itself: `Ports` accepts connections and passes them to it. */
  readonly server: Server;
  readonly connections: Connections;
  readonly #ports: Ports;
  readonly #shortcuts: Shortcuts;
  readonly #http2: Http2Connections;
  readonly #options: HttpListenerOptions;
  #address: Promise<string> | null = null;
  #service: HttpHandler;

  constructor(options: HttpListenerOptions) {
    const headersTimeout = options.headersTimeoutMs ?? limits.connectTimeoutMs;
    this.#options = options;
    const cors = new Cors(options.corsOrigins);
    const logger = options.logger ?? silentLogger;
    this.#service = whileStarting({ ...options, cors });
    this.server = createServer({
      shouldUpgradeCallback: shouldUpgrade,
      headersTimeout,
      connectionsCheckingInterval: Math.max(50, Math.min(1_000, headersTimeout / 4)),
      maxHeaderSize: limits.headerBytesMax,
    });
    this.connections = new Connections(this.server, options);
    this.#shortcuts = new Shortcuts({
      clock: options.clock,
      hasResponded: this.connections.hasResponded,
      take: (response, body) => this.#service.take(response, body),
    });
    if (areListenersAsExpected()) this.server.on("connection", (socket) => this.#shortcuts.open(socket));
    else options.logger?.warn({ node: process.version }, NO_SHORTCUT);
    this.#http2 = new Http2Connections({
      ...options,
      cors,
      logger,
      connections: this.connections,
      headersTimeoutMs: headersTimeout,
      respond: (request, response) => this.#service.respond(request, response, undefined),
    });
    this.#ports = new Ports({
      ...options,
      name: "HTTP",
      logger,
      socketsMax: options.connectionsMax + REFUSED_AT_ONCE_MAX,
      plainResponse: problemBytes(NEEDS_TLS),
      speaksHttp: true,
      accept: (socket) => {
        if ((socket as TLSSocket).alpnProtocol === "h2") this.#http2.accept(socket as TLSSocket);
        else this.server.emit("connection", socket);
      },
    });
    this.server.prependListener("clientError", ({ rawPacket }: Error & { rawPacket?: Buffer }, socket) => {
      if (rawPacket !== undefined) this.#ports.explain(socket as Socket, rawPacket);
    });
    const respond = (request: IncomingMessage, response: ServerResponse): void =>
      this.#service.respond(request, response, this.connections.begun(response));
    this.server.on("request", respond);
    // Handle a request with `Expect: 100-continue` like any other. This stops Node from sending 100 Continue
    // before the route has checked the headers.
    this.server.on("checkContinue", respond);
    this.server.on("upgrade", (request, _socket, head) => {
      if (this.connections.release(request.socket)) this.#service.upgrade(request, head);
      else request.socket.destroy();
    });
  }

  /**
   * Opens the HTTP and HTTPS ports, and returns the HTTP port's address as `host:port`. Repeated calls return
   * the same result. Rejects with the `FatalError` `port_taken` or `listen_failed`.
   */
  open(): Promise<string> {
    this.#address ??= this.#listen();
    return this.#address;
  }

  async #listen(): Promise<string> {
    // Node's HTTP server tracks connections and enforces the headers timeout only after its `listening`
    // event. This server is handed its sockets and never listens itself, so emit that event by hand.
    this.server.emit("listening");
    try {
      return joinPeer(await this.#ports.open(this.#options.port));
    } catch (error) {
      this.abandon();
      throw error;
    }
  }

  /** The `host:port` of the HTTPS listener, or `null` without TLS or before `open`. */
  get secureAddress(): string | null {
    const { secure } = this.#ports;
    return secure && joinPeer(secure);
  }

  /** Replaces the startup handler, which responds with `not_ready`, with the real request handler. */
  handOver(service: HttpHandler): void {
    this.#service = service;
  }

  /**
   * Stops accepting connections and new HTTP/2 streams. It avoids `server.close()`, which would also cut off
   * responses that are not fully sent.
   */
  stopListening(): void {
    void this.#ports.close();
    this.sendAwayHttp2();
  }

  /**
   * Sends GOAWAY to HTTP/2 clients, so that their next request uses a new connection, which a load balancer
   * can route to another node.
   */
  sendAwayHttp2(): void {
    this.#http2.close();
  }

  /** Closes the connections that have no request in progress. */
  closeIdle(): void {
    this.connections.closeIdle((socket) => this.#shortcuts.isResponding(socket));
  }

  closeAll(): void {
    this.server.closeAllConnections();
    this.#http2.destroy();
  }

  /** Stops listening, and resolves when the last connection has closed. */
  async ended(): Promise<void> {
    await this.#ports.close();
    // Close the server to stop Node's timer that checks for request timeouts.
    this.server.close();
  }

  /** Closes the ports and all connections after a failed startup. */
  abandon(): void {
    this.server.close();
    this.stopListening();
    this.closeAll();
  }
}

/**
 * Returns the request handler used during startup. It serves `/healthz`, and rejects everything else with
 * `not_ready`.
 */
function whileStarting(context: HttpListenerOptions & Pick<HttpContext, "cors">): HttpHandler {
  const { waiting } = context;
  const hostNames = hostNamesOf(context);
  const takesAnyName = takesAnyNameIfClosed(context) && !startsOpen(context);
  // Include details only for an allowed `Host`, so that a page using DNS rebinding cannot learn the members'
  // addresses.
  const problemFor = ({ headers }: IncomingMessage): HttpProblem =>
    waiting !== undefined && (takesAnyName || hostNames.has(headers.host))
      ? problemOf("not_ready", `the node is starting: ${waiting()}`)
      : STARTING;
  return {
    respond(request, response) {
      // The node is still starting, so close the connection after this response. The client's next request
      // then uses a new connection.
      response.shouldKeepAlive = false;
      if (!/^\/healthz(\?|$)/.test(request.url ?? ""))
        refuseUnread(context, request, response, problemFor(request));
      else {
        const cors = context.cors.headersFor(request.headers.origin);
        response.writeHead(200, { ...cors, "Content-Type": "application/json; charset=utf-8" }).end(ALIVE);
      }
    },
    take: () => false,
    upgrade: (request) => refuseUpgrade(context, request, problemFor(request)),
  };
}
