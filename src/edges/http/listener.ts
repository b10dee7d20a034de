/**
 * The HTTP port of a node, open from its first moment: probes hear that the process lives, everybody else that the node is starting, which may take
 * until a majority of its group is there. The edge takes it over once there is something to serve.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { type AddressInfo, Server as NetServer } from "node:net";
import { hostname } from "node:os";
import { FatalError } from "../../errors.js";
import { limits } from "../../limits.js";
import { listenOnSecondLoopback } from "../../runtime/loopback.js";
import type { HttpContext } from "./context.js";
import { Cors } from "./cors.js";
import { addDoors, type Doors } from "./doors.js";
import { HostNames } from "./host-names.js";
import { refuseUnread } from "./linger.js";
import { type Problem, problemOf } from "./problem.js";
import type { HttpEdgeOptions } from "./server.js";
import { refuseUpgrade, ServerRequest } from "./websocket.js";

export type HttpListenerOptions = Pick<
  HttpEdgeOptions,
  | "clock"
  | "host"
  | "port"
  | "connectionsMax"
  | "sockets"
  | "metrics"
  | "corsOrigins"
  | "headersTimeoutMs"
  | "requestTimeoutMs"
> &
  Partial<Pick<HttpEdgeOptions, "logger" | "httpHosts">> & {
    /** Says which members the starting node waits for. */
    readonly waiting?: () => string;
  };

/** Whoever serves what the listener hears. */
export interface Service {
  /** `before` is the answer to the request before it on its connection. */
  answer(request: IncomingMessage, response: ServerResponse, before: ServerResponse | undefined): void;
  /** Takes a request that asks for an upgrade, and its connection; `head` are the bytes behind it. */
  upgrade(request: IncomingMessage, head: Buffer): void;
}

const STARTING = problemOf(
  "not_ready",
  "the node is starting: it waits for a majority of its group, or takes over what it has missed",
);
const ALIVE = JSON.stringify({ status: "ok" });

export class HttpListener {
  readonly server: Server;
  readonly doors: Doors;
  /** For the other loopback address: its connections are the server's. */
  readonly #second: NetServer;
  readonly #options: HttpListenerOptions;
  #address: Promise<string> | null = null;
  #service: Service;

  constructor(options: HttpListenerOptions) {
    const headersTimeout = options.headersTimeoutMs ?? limits.connectTimeoutMs;
    this.#options = options;
    this.#service = whileStarting({ ...options, cors: new Cors(options.corsOrigins) });
    this.server = createServer({
      IncomingMessage: ServerRequest,
      headersTimeout,
      connectionsCheckingInterval: Math.max(50, Math.min(1_000, headersTimeout / 4)),
      maxHeaderSize: limits.headerBytesMax,
      noDelay: true,
    });
    this.doors = addDoors(this.server, options);
    this.#second = new NetServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
      if (this.doors.connectionsOpen < this.server.maxConnections) this.server.emit("connection", socket);
      else {
        socket.destroy();
        this.server.emit("drop");
      }
    });
    const answer = (request: IncomingMessage, response: ServerResponse): void =>
      this.#service.answer(request, response, this.doors.begun(response));
    this.server.on("request", answer);
    // Who asks before sending a body is told to go on by what reads it, once that has looked at the rest of the head.
    this.server.on("checkContinue", answer);
    this.server.on("upgrade", (request, _socket, head) => {
      if (this.doors.leave(request.socket)) this.#service.upgrade(request, head);
      else request.socket.destroy();
    });
  }

  /** Listens, unless it does; gives `host:port`. Throws `FatalError` `port_taken` or `listen_failed`. */
  open(): Promise<string> {
    this.#address ??= this.#listen();
    return this.#address;
  }

  async #listen(): Promise<string> {
    const { host, port, logger } = this.#options;
    const bound = await listen(this.server, host, port);
    await listenOnSecondLoopback(this.#second, { host, bound, backlog: limits.acceptBacklog, logger });
    return `${host.includes(":") ? `[${host}]` : host}:${bound.port}`;
  }

  /** From now on this one answers. */
  handOver(service: Service): void {
    this.#service = service;
  }

  /** Takes no more connections. Node's own `close` of an HTTP server would cut off answers too whose end has not left yet. */
  stopListening(): void {
    if (this.server.listening) NetServer.prototype.close.call(this.server);
    if (this.#second.listening) this.#second.close();
  }

  /** Resolves when the last connection is gone. */
  async ended(): Promise<void> {
    // On a server that does not listen any more Node calls back all the same, with an error that says so.
    for (const server of [this.server, this.#second]) {
      await new Promise<void>((resolve) => {
        NetServer.prototype.close.call(server, () => resolve());
      });
    }
    // Now for what only an HTTP server has to end: its search for slow requests.
    this.server.close();
  }

  /** For a node that never came to serve. */
  abandon(): void {
    this.server.close();
    this.#second.close();
    this.server.closeAllConnections();
  }
}

/** Says that the node lives, and that everything else has to wait. */
function whileStarting(context: HttpListenerOptions & Pick<HttpContext, "cors">): Service {
  const { waiting, httpHosts = [], corsOrigins } = context;
  const hostNames = new HostNames(httpHosts, corsOrigins, hostname());
  // The members' addresses are not for a page that has pointed its own name at this machine.
  const problemFor = ({ headers }: IncomingMessage): Problem =>
    waiting !== undefined && hostNames.has(headers.host)
      ? problemOf("not_ready", `the node is starting: ${waiting()}`)
      : STARTING;
  return {
    answer(request, response) {
      // The next request may find more.
      response.shouldKeepAlive = false;
      if (!/^\/healthz(\?|$)/.test(request.url ?? ""))
        refuseUnread(context, request, response, problemFor(request));
      else {
        const cors = context.cors.headersFor(request.headers.origin);
        response.writeHead(200, { ...cors, "Content-Type": "application/json; charset=utf-8" }).end(ALIVE);
      }
    },
    upgrade: (request) => refuseUpgrade(context, request, problemFor(request)),
  };
}

function listen(server: Server, host: string, port: number): Promise<Pick<AddressInfo, "address" | "port">> {
  return new Promise((resolve, reject) => {
    const failed = (error: NodeJS.ErrnoException): void => {
      const isTaken = error.code === "EADDRINUSE";
      const text = isTaken
        ? `HTTP port ${port} on ${host} is taken: end the other process or choose another port with --http-port`
        : `HTTP cannot listen on ${host}:${port}: ${error.message}; look at --host and --http-port`;
      reject(new FatalError(isTaken ? "port_taken" : "listen_failed", text, { cause: error }));
    };
    server.once("error", failed);
    server.listen({ port, host, backlog: limits.acceptBacklog }, () => {
      server.off("error", failed);
      const address = server.address();
      resolve(address !== null && typeof address === "object" ? address : { address: host, port });
    });
  });
}
