/**
 * Assembles the HTTP server from its listening ports, the Fastify router and the routes. Publishes and event
 * streams use Fastify at most for routing, and then work directly on Node's request and response objects.
 */

import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import { isLoopback } from "../../../config/hosts.ts";
import type { BufferBudget } from "../../buffer-budget.ts";
import type { ProtocolServer } from "../../protocol-server.ts";
import type { TransferQueue } from "../../transfer-queue.ts";
import { ArrivalCheck } from "../access/arrival-check.ts";
import { Audit } from "../access/audit.ts";
import { Guard } from "../access/guard.ts";
import { ProxyWatch } from "../access/proxy-watch.ts";
import { OpenPulls } from "../consumers/open-pulls.ts";
import type { HttpContext, NodeServices } from "../context.ts";
import { refuseUnread, refuseWaiting } from "../linger.ts";
import { problemOf } from "../problem.ts";
import { BodyReader } from "../request/body.ts";
import { Cors } from "../request/origins.ts";
import { UnknownParameters } from "../request/unknown-parameters.ts";
import { Warnings } from "../request/warnings.ts";
import { WriteTurns } from "../request/write-turns.ts";
import { ResponseBudget } from "../response-budget.ts";
import { EventStreams } from "../stream/streams.ts";
import { buildApp } from "./app.ts";
import { forwardedRequestServer } from "./forwarding.ts";
import { type HttpHandler, HttpListener, type HttpListenerOptions } from "./listener.ts";
import { Pipeline } from "./pipeline.ts";
import { isFromEdge, refuseUpgrade, type ServeMqtt, WebSockets } from "./websocket.ts";

export type { ServeMqtt } from "./websocket.ts";

export interface HttpServerOptions extends Omit<HttpListenerOptions, "logger" | "waiting">, NodeServices {
  readonly httpHosts: readonly string[];
  readonly clusterSecret?: HttpContext["clusterSecret"];
  /** The limit on connection buffer memory that all protocol servers share. */
  readonly buffers: BufferBudget;
  /** The reservations for large bodies and responses, which all protocol servers share too. */
  readonly transfers: TransferQueue;
  /** Passes each new WebSocket connection to the MQTT server. */
  readonly serveMqtt: ServeMqtt;
}

const TOO_MANY_WAIT = problemOf(
  "overloaded",
  "too many requests on this connection wait for their responses: read some responses before you send more",
);
const IS_AN_EDGE = "this is an edge, and only a member feeds edges: name members in --edge-of";
/** How long in-progress responses may take to finish after the HTTP server begins to stop. */
const STOP_GRACE_MS = 2_000;
/**
 * How long request-reply calls may still wait for their replies during shutdown. It is shorter than
 * `STOP_GRACE_MS`.
 */
const REPLY_GRACE_MS = 1_000;
const STOP_POLL_MS = 20;

export class HttpServer implements ProtocolServer {
  readonly #listener: HttpListener;
  readonly #pipeline = new Pipeline();
  readonly #streams: EventStreams;
  readonly #pulls: OpenPulls;
  readonly #webSockets: WebSockets;
  readonly #context: HttpContext;
  readonly #proxies: ProxyWatch;
  #isStopping = false;
  /**
   * Serves the HTTP request that an edge node forwards on `socket`. The connection has already been
   * authorized, and `hasSecret` tells whether the edge node proved that it knows the cluster secret.
   */
  serveForwarded: (socket: Socket, hasSecret: boolean) => void = (socket) => socket.destroy();

  constructor(options: HttpServerOptions, listener: HttpListener) {
    const cors = new Cors(options.corsOrigins);
    const guard = new Guard({ ...options, cors });
    this.#context = {
      ...options,
      cors,
      guard,
      audit: new Audit(options.logger, options.clock),
      unknownParameters: new UnknownParameters(options.logger, options.clock),
      warnings: new Warnings(options.logger, options.clock),
      clusterSecret: options.clusterSecret ?? null,
      arrivals: new ArrivalCheck(options.gate, options),
      listensBeyondLoopback: !isLoopback(options.host),
      isStopping: () => this.#isStopping,
      bodies: new BodyReader(options),
      writeTurns: new WriteTurns({ ...options, writes: options.broker.writes }),
      responseBudget: new ResponseBudget({
        ...options,
        userOf: (request) => guard.knownIdentity(request)?.user ?? "",
      }),
    };
    this.#listener = listener;
    this.#proxies = new ProxyWatch({ ...options, ...this.#context });
    this.#streams = new EventStreams(this.#context, options.buffers);
    this.#pulls = new OpenPulls(this.#context);
    this.#webSockets = new WebSockets(this.#context, listener.connections, options.serveMqtt);
  }

  /** The number of open HTTP connections. It includes publishers, which `clients()` does not list. */
  get connectionsOpen(): number {
    return this.#listener.connections.open;
  }

  /**
   * A description of why a recent request seemed to come through a reverse proxy, or `undefined`. This is
   * tracked only while authentication is disabled. A proxy is dangerous then, because everyone who can reach
   * it has administrator access.
   */
  get signOfProxy(): string | undefined {
    return this.#proxies.sign;
  }

  async start(): Promise<string> {
    const { clock, cors, metrics } = this.#context;
    const { route, take } = await buildApp(this.#context, { streams: this.#streams, pulls: this.#pulls });
    const respond: HttpHandler["respond"] = (request, response, before) => {
      this.#proxies.see(request);
      if (this.#isStopping) response.shouldKeepAlive = false;
      if (this.#listener.connections.isRefused(request.socket)) {
        response.shouldKeepAlive = false;
        refuseUnread(this.#context, request, response, problemOf("too_many_connections"));
      } else if (response.socket !== null) {
        route(request, response);
      } else if (!this.#pipeline.enter(response, before, () => route(request, response))) {
        metrics.refused("overloaded");
        refuseWaiting(clock, response, TOO_MANY_WAIT, cors.headersFor(request.headers.origin));
      }
    };
    this.serveForwarded = forwardedRequestServer(this.#context, route);
    this.#listener.handOver({
      respond,
      take,
      upgrade: (request, head) => {
        if (isFromEdge(request)) return this.#takeEdge(request);
        this.#proxies.see(request);
        this.#webSockets.upgrade(request, head);
      },
    });
    return this.#listener.open();
  }

  stopAccepting(): void {
    this.#isStopping = true;
    this.#listener.stopListening();
    this.endPulls();
  }

  /** Completes all waiting consumer pulls with no messages, and sends GOAWAY to HTTP/2 clients. */
  endPulls(): void {
    this.#pulls.endAll();
    this.#listener.sendAwayHttp2();
  }

  /**
   * Prompts HTTP clients to reconnect, so that they can move to another node. It ends waiting pull requests,
   * sends GOAWAY on HTTP/2 connections, and closes event streams that have no messages left to send. `reason`
   * is logged.
   */
  sendAway(reason: string): void {
    this.endPulls();
    this.#streams.sendAway(reason);
  }

  async stop(): Promise<void> {
    this.stopAccepting();
    this.#streams.close();
    this.#webSockets.close();
    this.#context.edgeGate?.close();
    const { clock, requests } = this.#context;
    const cancelReplies = clock.after(REPLY_GRACE_MS, () => requests.abandon("the node is stopping"));
    const closeUnused = (): void => this.#listener.closeIdle();
    const cancelPoll = clock.every(STOP_POLL_MS, closeUnused);
    const cancelGrace = clock.after(STOP_GRACE_MS, () => {
      this.#webSockets.terminate();
      this.#listener.closeAll();
    });
    closeUnused();
    await this.#listener.ended();
    cancelReplies();
    cancelPoll();
    cancelGrace();
  }

  get clientCount(): number {
    return this.#streams.size;
  }

  clients(): ReturnType<ProtocolServer["clients"]> {
    return this.#streams.clients();
  }

  kick(id: string): boolean {
    return this.#streams.kick(id);
  }

  #takeEdge(request: IncomingMessage): void {
    const context = this.#context;
    const { edgeGate } = context;
    const refusal = edgeGate === undefined ? IS_AN_EDGE : edgeGate.checkRequest(request);
    if (this.#isStopping) refuseUpgrade(context, request, problemOf("shutting_down"));
    else if (refusal !== null) refuseUpgrade(context, request, problemOf("forbidden", refusal));
    else edgeGate?.take(request);
  }
}

/**
 * Creates the HTTP server. It does not listen until `start` is called, unless the given listener is already
 * open.
 */
export function createHttpServer(
  options: HttpServerOptions,
  listener: HttpListener = new HttpListener(options),
): HttpServer {
  return new HttpServer(options, listener);
}
