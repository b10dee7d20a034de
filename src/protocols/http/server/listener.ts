/**
 * The HTTP and HTTPS ports, open from the node's first moment. Until the HTTP server takes over, which may need a majority of
 * the group, /healthz succeeds and all other requests get `not_ready`.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { hostname } from "node:os";
import type { TLSSocket } from "node:tls";
import { limits } from "../../../base/limits/limits.js";
import { type Logger, silentLogger } from "../../../base/runtime/logger.js";
import { joinPeer } from "../../../config/peer-address.js";
import { Ports, type TransportOptions } from "../../listen/ports.js";
import type { SocketBudget } from "../../socket-budget.js";
import type { HttpContext } from "../context.js";
import { refuseUnread } from "../linger.js";
import { type Problem, problemBytes, problemOf } from "../problem.js";
import { Cors, HostNames } from "../request/origins.js";
import { type ConnectionOptions, Connections, REFUSED_AT_ONCE_MAX } from "./connections.js";
import { Http2Connections } from "./http2.js";
import { areListenersAsExpected, type ShortcutOptions, Shortcuts } from "./shortcut.js";
import { refuseUpgrade, ServerRequest } from "./websocket.js";

export interface HttpListenerOptions extends ConnectionOptions, TransportOptions {
  readonly host: string;
  /** 0 picks a free one. */
  readonly port: number;
  /** Sockets of all protocol servers. */
  readonly sockets: SocketBudget;
  /** Origins that browsers may call from; "*" for any. */
  readonly corsOrigins: readonly string[];
  /** Accepted `Host` names besides addresses, `localhost`, the machine's name and the hosts of `corsOrigins`; "*" for any. */
  readonly httpHosts?: readonly string[];
  /** How long a request's headers may take; `limits.connectTimeoutMs` when left out. */
  readonly headersTimeoutMs?: number;
  readonly logger?: Logger;
  /** Says which members the starting node waits for. */
  readonly waiting?: () => string;
}

/** Handles the listener's requests. */
export interface Service {
  /** `before` is the previous response on the same connection. */
  answer(request: IncomingMessage, response: ServerResponse, before: ServerResponse | undefined): void;
  /** See `ShortcutOptions`. */
  readonly take: ShortcutOptions["take"];
  /** Takes a request that asks for an upgrade, and its connection; `head` are the bytes behind it. */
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
  /** Does not listen: it gets its connections from the ports. */
  readonly server: Server;
  readonly connections: Connections;
  readonly #ports: Ports;
  readonly #shortcuts: Shortcuts;
  readonly #http2: Http2Connections;
  readonly #options: HttpListenerOptions;
  #address: Promise<string> | null = null;
  #service: Service;

  constructor(options: HttpListenerOptions) {
    const headersTimeout = options.headersTimeoutMs ?? limits.connectTimeoutMs;
    this.#options = options;
    const cors = new Cors(options.corsOrigins);
    const logger = options.logger ?? silentLogger;
    this.#service = whileStarting({ ...options, cors });
    this.server = createServer({
      IncomingMessage: ServerRequest,
      headersTimeout,
      connectionsCheckingInterval: Math.max(50, Math.min(1_000, headersTimeout / 4)),
      maxHeaderSize: limits.headerBytesMax,
    });
    this.connections = new Connections(this.server, options);
    this.#shortcuts = new Shortcuts({
      clock: options.clock,
      hasAnswered: this.connections.hasAnswered,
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
      answer: (request, response) => this.#service.answer(request, response, undefined),
    });
    this.#ports = new Ports({
      ...options,
      name: "HTTP",
      logger,
      socketsMax: options.connectionsMax + REFUSED_AT_ONCE_MAX,
      plainAnswer: problemBytes(NEEDS_TLS),
      speaksHttp: true,
      accept: (socket) => {
        if ((socket as TLSSocket).alpnProtocol === "h2") this.#http2.accept(socket as TLSSocket);
        else this.server.emit("connection", socket);
      },
    });
    this.server.prependListener("clientError", ({ rawPacket }: Error & { rawPacket?: Buffer }, socket) => {
      if (rawPacket !== undefined) this.#ports.explain(socket as Socket, rawPacket);
    });
    const answer = (request: IncomingMessage, response: ServerResponse): void =>
      this.#service.answer(request, response, this.connections.begun(response));
    this.server.on("request", answer);
    // The route sends 100 Continue itself, after it has checked the headers.
    this.server.on("checkContinue", answer);
    this.server.on("upgrade", (request, _socket, head) => {
      if (this.connections.release(request.socket)) this.#service.upgrade(request, head);
      else request.socket.destroy();
    });
  }

  /** Listens and returns `host:port`; idempotent. Throws `FatalError` `port_taken` or `listen_failed`. */
  open(): Promise<string> {
    this.#address ??= this.#listen();
    return this.#address;
  }

  async #listen(): Promise<string> {
    // At this event Node begins to track connections and to look for slow headers.
    this.server.emit("listening");
    try {
      return joinPeer(await this.#ports.open(this.#options.port));
    } catch (error) {
      this.abandon();
      throw error;
    }
  }

  /** `host:port` of the TLS port, after `open`. */
  get secureAddress(): string | null {
    const { secure } = this.#ports;
    return secure && joinPeer(secure);
  }

  /** Replaces the service that answers during the start. */
  handOver(service: Service): void {
    this.#service = service;
  }

  /** Accepts no more connections, and no more streams of HTTP/2. `server.close()` would also cut off responses that are not fully sent. */
  stopListening(): void {
    void this.#ports.close();
    this.sendAwayHttp2();
  }

  /** Tells the clients of HTTP/2 to take their next request to a new connection, which a balancer may give to another node. */
  sendAwayHttp2(): void {
    this.#http2.close();
  }

  /** Closes the connections on which no request is being answered. */
  closeIdle(): void {
    this.connections.closeIdle((socket) => this.#shortcuts.isAnswering(socket));
  }

  closeAll(): void {
    this.server.closeAllConnections();
    this.#http2.destroy();
  }

  /** Resolves when the last connection is gone. */
  async ended(): Promise<void> {
    await this.#ports.close();
    // Stops Node's timer that looks for slow requests.
    this.server.close();
  }

  /** Closes everything after a failed start. */
  abandon(): void {
    this.server.close();
    this.stopListening();
    this.closeAll();
  }
}

/** Answers /healthz and refuses all other requests. */
function whileStarting(context: HttpListenerOptions & Pick<HttpContext, "cors">): Service {
  const { waiting, httpHosts = [], corsOrigins } = context;
  const hostNames = new HostNames(httpHosts, corsOrigins, hostname(), context.tls?.service.certificate);
  // A page that uses DNS rebinding must not learn the members' addresses.
  const problemFor = ({ headers }: IncomingMessage): Problem =>
    waiting !== undefined && hostNames.has(headers.host)
      ? problemOf("not_ready", `the node is starting: ${waiting()}`)
      : STARTING;
  return {
    answer(request, response) {
      // The client's next request starts on a new connection.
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
