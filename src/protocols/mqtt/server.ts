/**
 * The MQTT server. It accepts sockets and attached streams, and routes the cluster's session events to the
 * affected clients.
 */

import { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import { ERROR_CODES } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { joinPeer } from "../../config/peer-address.ts";
import type { SessionListener } from "../../replica/broker.ts";
import { ConnectionLog } from "../connection-log.ts";
import { type ConnectionRateLimiters, createConnectionRateLimiters } from "../listen/admission.ts";
import { type Channel, channelOf, PLAIN } from "../listen/channel.ts";
import { Ports } from "../listen/ports.ts";
import type { ConnectedClient, ProtocolServer } from "../protocol-server.ts";
import { type ClientContext, ClientRegistry } from "./client.ts";
import { Connection } from "./connection.ts";
import type { MqttServerOptions, ServerContext } from "./context.ts";
import { DelayKeyGenerator } from "./delayed-topic.ts";
import { createDeliveryContext } from "./delivery/context.ts";
import { type ChunkListener, Handshake, PendingConnects } from "./handshake.ts";
import { HistorySearches } from "./history-searches.ts";
import { KeepAliveTimer } from "./keep-alive.ts";
import { TopicCache } from "./packets/topic-cache.ts";
import { PendingFilters } from "./pending-filters.ts";
import { RefusedConnects } from "./refusal-notices.ts";
import { ReplyFlusher } from "./reply-flusher.ts";
import { SessionCloser, TimedOutOpens } from "./session-closer.ts";
import { SysBoard } from "./sys/sys-board.ts";
import { sysSourceOf } from "./sys/sys-source.ts";
import { Traffic } from "./sys/sys-topics.ts";

export type { MqttServerOptions } from "./context.ts";

/**
 * The idle time before TCP keep-alive probes start. They detect dead clients that have disabled the MQTT
 * keep-alive.
 */
const TCP_KEEP_ALIVE_MS = 60_000;

/** Creates the MQTT server, which does not listen until `start` is called. */
export function createMqttServer(options: MqttServerOptions): MqttServer {
  return new MqttServer(options);
}

function admissionsOf(context: ServerContext): ConnectionRateLimiters | undefined {
  const { clock, refusalLog: log, admissionsPerSecond: perSecond = null } = context;
  return perSecond === null ? undefined : createConnectionRateLimiters({ clock, log, perSecond });
}

export class MqttServer implements ProtocolServer, SessionListener {
  readonly #context: ClientContext;
  readonly #ports: Ports;
  readonly #connections = new Set<Connection>();
  readonly #pending: PendingConnects;
  #isAccepting = false;
  #onAllClosed: (() => void) | null = null;

  constructor(options: MqttServerOptions) {
    const { broker, clock, logger, metrics, sys } = options;
    const clients = new ClientRegistry();
    const traffic = new Traffic();
    const closer = new SessionCloser(broker, clock);
    const source = sysSourceOf({
      version: sys.version,
      links: sys.links,
      broker,
      heapBytes: () => process.memoryUsage().heapUsed,
      clients,
      metrics,
      traffic,
      clock,
    });
    this.#context = {
      ...options,
      traffic,
      sysBoard: new SysBoard({
        intervalMs: sys.intervalMs,
        ...source,
        clock,
      }),
      clients,
      topics: new TopicCache(),
      keepAliveTimer: new KeepAliveTimer(clock),
      pendingFilters: new PendingFilters(clock),
      searches: new HistorySearches(),
      delayKeys: new DelayKeyGenerator(options.random),
      flusher: new ReplyFlusher(),
      delivery: createDeliveryContext({
        usage: options.gate.usage,
        broker,
        metrics,
        logger,
        clock,
        packetIds: options.packetIds,
      }),
      closer,
      refusalLog: new RateLimitedLog(logger, clock),
      refusedConnects: new RefusedConnects(logger, clock),
      connectionLog: new ConnectionLog(logger, clock, "mqtt", options.clientEvents),
      timedOutOpens: new TimedOutOpens({ broker, clock, clients, closer }),
    };
    this.#pending = new PendingConnects(clock);
    broker.listenToSessions(this);
    options.gate.onChange((isTouched) => {
      for (const client of clients.all()) {
        if (isTouched(client.access.identity)) client.connection.attempt(() => client.refreshPermissions());
      }
    });
    this.#ports = new Ports({
      ...this.#context,
      name: "MQTT",
      admissions: admissionsOf(this.#context),
      // Make new connections wait while too many CONNECTs are awaiting their Raft commit. The exception is a
      // node that is not ready, for example because there is no leader. Pending CONNECTs then take seconds to
      // fail, so it is better to let new clients in and reject them than to keep them waiting.
      isBusy: () => clients.opening >= limits.sessionsOpeningMax && options.broker.readiness().ready,
      socketsMax: options.connectionsMax + limits.handshakesMax,
      tcp: { keepAlive: true, keepAliveInitialDelay: TCP_KEEP_ALIVE_MS },
      // Send no response to a client that connects to the TLS port without TLS. MQTT has no CONNACK code for
      // "TLS required", and any other code would mislead.
      plainResponse: "",
      accept: (socket) => this.#accept(socket),
    });
  }

  /** The `host:port` of the TLS listener, or `null` before `start` or if there is none. */
  get secureAddress(): string | null {
    const { secure } = this.#ports;
    return secure && joinPeer(secure);
  }

  async start(): Promise<string> {
    const { port, sysBoard } = this.#context;
    this.#isAccepting = true;
    const bound = port === null ? null : await this.#ports.open(port);
    sysBoard.start();
    return bound === null ? "" : joinPeer({ host: bound.address, port: bound.port });
  }

  stopAccepting(): void {
    if (!this.#isAccepting) return;
    this.#isAccepting = false;
    void this.#ports.close();
  }

  async stop(): Promise<void> {
    this.stopAccepting();
    this.#context.sysBoard.stop();
    for (const connection of this.#connections) connection.closeWhenIdle();
    const cancel = this.#context.clock.after(limits.closeLingerMs, () => {
      for (const connection of this.#connections) connection.stop();
    });
    await this.#allClosed();
    cancel();
    this.#context.connectionLog.report();
    await this.#context.closer.settled(limits.sessionsCloseMs);
    this.#context.refusalLog.flush();
  }

  /**
   * Serves MQTT on a stream that was accepted elsewhere, such as a WebSocket. `address` is the client's
   * address. The stream is destroyed if the connection limit is reached. This server closes the stream, but
   * the caller counts its socket towards the socket limit.
   */
  attach(stream: Duplex, address: string, channel: Channel = PLAIN): void {
    const context = this.#context;
    if (this.#isFull()) {
      const code = "too_many_connections";
      context.metrics.refused(code);
      if (this.#isAccepting)
        context.refusalLog.warn(code, { address, code, detail: ERROR_CODES[code] }, "connection refused");
      stream.destroy();
      return;
    }
    context.metrics.connections.inc();
    const createHandler = this.#createHandshake;
    const onGone = this.#forget;
    this.#connections.add(new Connection({ context, stream, address, channel, createHandler, onGone }));
  }

  get clientCount(): number {
    return this.#context.clients.size;
  }

  clients(): readonly ConnectedClient[] {
    return this.#context.clients.all();
  }

  kick(id: string): boolean {
    const client = this.#context.clients.get(id);
    client?.connection.refuse("kicked", "disconnected by an operator");
    return client !== undefined;
  }

  /** Disconnects all clients. MQTT 5 clients are referred to another node, if a suitable one is known. */
  sendAway(reason: string): void {
    for (const connection of [...this.#connections]) connection.refuse("not_ready", reason);
  }

  displaced({ session, epoch, reason }: Parameters<SessionListener["displaced"]>[0]): void {
    this.#context.clients.of(session, epoch)?.displaced(reason);
  }

  assigned({ session, epoch, items }: Parameters<SessionListener["assigned"]>[0]): void {
    const client = this.#context.clients.of(session, epoch);
    client?.connection.attempt(() => client.delivery.assigned(items));
  }

  #accept(socket: Socket): void {
    const address = `${socket.remoteAddress ?? "?"}:${socket.remotePort ?? "?"}`;
    this.attach(socket, address, channelOf(socket));
  }

  #isFull(): boolean {
    return (
      !this.#isAccepting || this.#connections.size >= this.#context.connectionsMax + limits.handshakesMax
    );
  }

  readonly #createHandshake = (connection: Connection): Handshake =>
    new Handshake(this.#context, connection, this.#pending, this.#explain);

  readonly #explain: ChunkListener = ({ stream }, chunk) => {
    if (stream instanceof Socket) this.#ports.explain(stream, chunk);
  };

  readonly #forget = (connection: Connection): void => {
    this.#connections.delete(connection);
    if (this.#connections.size === 0) this.#onAllClosed?.();
  };

  #allClosed(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#connections.size === 0) resolve();
      else this.#onAllClosed = resolve;
    });
  }
}
