/**
 * Manages a protocol server's plaintext and TLS ports. Sockets count against the limits as soon as they are
 * accepted, and are passed to the protocol server after any PROXY header and TLS handshake.
 */

import { once } from "node:events";
import { type AddressInfo, createServer, type Server, type ServerOpts, type Socket } from "node:net";
import { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import { TRANSPORT_ERRORS } from "../../base/connection-errors.ts";
import { FatalError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { type Clock, systemClock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import { listenOnSecondLoopback } from "../../base/runtime/loopback.ts";
import type { ProtocolMetrics } from "../../base/runtime/metrics.ts";
import { plainHost } from "../../config/hosts.ts";
import { inNetworks } from "../../config/networks.ts";
import type { ClientEvents } from "../../services/overview/clients/events.ts";
import type { SocketBudget } from "../socket-budget.ts";
import { Arrival, type ConnectionTarget } from "./arrival.ts";
import { misdirectionOf, type TransportFailure } from "./failures.ts";
import type { BoundAddress, PortName, PortSharing, PortUse } from "./sharing.ts";
import type { TlsService } from "./tls-service.ts";

/**
 * The listening options that the MQTT and HTTP servers have in common, such as TLS and the PROXY protocol.
 */
export interface TransportOptions {
  /**
   * The TLS settings. With TLS enabled, the plaintext port listens only on loopback, unless `allowsPlain` is
   * set.
   */
  readonly tls?: {
    readonly service: TlsService;
    readonly port: number | "off";
    readonly allowsPlain?: boolean;
  } | null;
  readonly proxyProtocolFrom?: readonly string[];
  readonly clientEvents?: ClientEvents;
  readonly sharing?: PortSharing | undefined;
}

export interface PortsOptions
  extends TransportOptions,
    Pick<ConnectionTarget, "accept" | "admissions" | "plainResponse" | "speaksHttp"> {
  readonly name: "MQTT" | "HTTP";
  readonly host: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Pick<ProtocolMetrics, "refused">;
  readonly sockets: SocketBudget;
  /** The maximum number of open sockets on the plaintext and TLS ports combined. */
  readonly socketsMax: number;
  readonly tcp?: ServerOpts;
  /**
   * Returns whether the server is too busy for new connections. While it is, accepted sockets wait unread.
   */
  readonly isBusy?: () => boolean;
}

interface Accepted {
  readonly socket: Socket;
  readonly tls: TlsService | null;
  readonly atMs: number;
}

/**
 * If an accepted socket has waited this long to be served, its MQTT client may have given up and reconnected.
 * The server then checks that the socket is still open before processing its CONNECT.
 */
const STALE_AFTER_MS = 1_000;

export class Ports {
  readonly #options: PortsOptions;
  readonly #destination: ConnectionTarget;
  readonly #isProxy: ((address: string) => boolean) | null;
  readonly #log: RateLimitedLog;
  readonly #intake: Intake<Accepted>;
  readonly #servers: Server[] = [];
  #secure: BoundAddress | null = null;
  #open = 0;
  #closed: Promise<unknown> | null = null;
  #onEmpty: (() => void) | null = null;

  constructor(options: PortsOptions) {
    const { proxyProtocolFrom = [] } = options;
    this.#options = options;
    this.#isProxy = proxyProtocolFrom.length === 0 ? null : inNetworks(proxyProtocolFrom);
    this.#log = new RateLimitedLog(options.logger, options.clock);
    // Use the system clock rather than `options.clock`, which may be simulated. This queue must run in step
    // with the real event loop, where Node accepts connections.
    this.#intake = new Intake(systemClock, (accepted) => this.#begin(accepted), options.isBusy);
    this.#destination = {
      ...options,
      arriving: new Set(),
      acceptPlain: (socket) => this.#acceptPlain(socket),
      report: (failure, address, cause) => {
        if (this.#closed !== null) return;
        options.metrics.refused(failure);
        this.#warn(failure, address, cause);
      },
    };
  }

  /** The bound address of the TLS port, or `null` if it has not been opened. */
  get secure(): BoundAddress | null {
    return this.#secure;
  }

  /**
   * Opens the plaintext and TLS ports, and returns the plaintext address. On failure it closes both, and
   * rejects with the `FatalError` `port_taken` or `listen_failed`.
   */
  async open(port: number): Promise<BoundAddress> {
    const { host, tls = null } = this.#options;
    try {
      const plain = await this.#listen(plainHost(host, tls !== null && !tls.allowsPlain), port, null);
      if (tls !== null && tls.port !== "off") this.#secure = await this.#listen(host, tls.port, tls.service);
      return plain;
    } catch (error) {
      void this.close();
      throw error;
    }
  }

  /**
   * Stops listening and drops the connections that have not reached the protocol server. Resolves when the
   * protocol server has closed the others.
   */
  close(): Promise<unknown> {
    this.#closed ??= new Promise<void>((resolve) => {
      for (const server of this.#servers) server.close();
      this.#onEmpty = resolve;
      if (this.#open === 0) resolve();
    });
    this.#options.admissions?.plain.stop();
    this.#options.admissions?.tls.stop();
    for (const { socket } of this.#intake.clear()) socket.destroy();
    for (const socket of this.#destination.arriving) socket.destroy();
    return this.#closed;
  }

  /**
   * Logs a configuration hint if a connection's first `bytes` are a TLS handshake or a PROXY header that this
   * port does not expect. It only logs. Rejecting the connection and counting the error is left to the MQTT
   * or HTTP server.
   */
  explain(socket: Socket, bytes: Buffer): void {
    const failure = misdirectionOf(bytes);
    if (failure !== null) this.#warn(failure, socket.remoteAddress);
  }

  /**
   * Logs a rejected connection, at most once a minute per error code. The limit is not per address, because a
   * public port is scanned from many addresses.
   */
  #warn(code: TransportFailure | "too_many_connections", address: string | undefined, cause?: string): void {
    const edge = this.#options.name === "MQTT" ? "mqtt" : "http";
    const text = code === "too_many_connections" ? "connection refused" : TRANSPORT_ERRORS[code].text;
    this.#log.warn(code, { edge, code, address, cause }, text);
    this.#options.clientEvents?.noteNameless(
      { edge, user: "", address: address ?? "?" },
      { kind: "connect_refused", code, detail: cause },
    );
  }

  async #listen(host: string, port: number, tls: TlsService | null): Promise<BoundAddress> {
    const { logger, tcp, sharing } = this.#options;
    const name = this.#nameOf(tls);
    // Allow half-open connections, so that a client that has finished sending still receives its responses.
    const options = { allowHalfOpen: true, noDelay: true, pauseOnConnect: true, ...tcp };
    const create = (): Server => createServer(options, (socket) => this.#accept(socket, tls));
    const use: PortUse = {
      adopt: (socket, waitedMs) => this.#adopt(socket, tls, waitedMs),
      create,
      onError: (error) => logger.error({ err: error }, `the ${name} listener failed`),
    };
    if (sharing?.handedIn) return sharing.handedIn.open(name, use);
    const first = create();
    const second = create();
    this.#servers.push(first, second);
    const backlog = limits.acceptBacklog;
    await once(first.listen({ host, port, backlog }), "listening").catch((error) => {
      throw listenError(error, name, host, port);
    });
    const bound = first.address() as AddressInfo;
    await listenOnSecondLoopback(second, { host, bound, backlog, logger });
    const servers = [first, second].filter(({ listening }) => listening);
    for (const server of servers) server.on("error", use.onError);
    const opened = { host, address: bound.address, port: bound.port };
    sharing?.handingOut?.opened(name, opened, servers, use);
    return opened;
  }

  #nameOf(tls: TlsService | null): PortName {
    return tls === null ? this.#options.name : `${this.#options.name}S`;
  }

  /**
   * Accepts a client socket that another process has passed to this one. Such a socket arrives without the
   * listening server's `allowHalfOpen` and `pauseOnConnect` options, so both are applied here.
   */
  #adopt(socket: Socket, tls: TlsService | null, waitedMs: number): void {
    socket.allowHalfOpen = true;
    socket.pause().on("error", ignore);
    this.#accept(socket, tls, waitedMs);
  }

  #accept(socket: Socket, tls: TlsService | null, waitedMs = 0): void {
    const { metrics, sockets, socketsMax, sharing, clock } = this.#options;
    // Drop the socket if the ports are closed. A worker can still be handed one while it is stopping.
    if (this.#closed !== null) return void socket.destroy();
    if (this.#open >= socketsMax || !sockets.take()) {
      const code = "too_many_connections";
      metrics.refused(code);
      this.#warn(code, socket.remoteAddress);
      socket.destroy();
      return;
    }
    this.#open += 1;
    socket.on("close", this.#release);
    const accepted = { socket, tls, atMs: clock.monotonicMs() - waitedMs };
    if (sharing?.handingOut)
      sharing.handingOut.give(this.#nameOf(tls), socket, () => this.#intake.add(accepted));
    else this.#intake.add(accepted);
  }

  #begin({ socket, tls, atMs }: Accepted): void {
    const { admissions, clock, name } = this.#options;
    if (socket.destroyed || socket.readableEnded) return void socket.destroy();
    const mayHaveLeft = name === "MQTT" && clock.monotonicMs() - atMs >= STALE_AFTER_MS;
    const isFromProxy = this.#isProxy?.(socket.remoteAddress ?? "") ?? false;
    const isDirect = tls === null && !isFromProxy && !mayHaveLeft;
    if (isDirect && (admissions?.plain.takeToken() ?? true)) this.#acceptPlain(socket);
    else new Arrival(socket.resume(), this.#destination, { tls, isFromProxy, mayHaveLeft });
  }

  #acceptPlain(socket: Socket): void {
    // Drop a connection that has already ended, such as a load balancer health check that sent only a PROXY
    // header.
    if (socket.readableEnded) socket.destroy();
    if (socket.destroyed) return;
    this.#options.accept(socket);
    socket.resume();
  }

  readonly #release = (): void => {
    this.#open -= 1;
    this.#options.sockets.release();
    if (this.#open === 0) this.#onEmpty?.();
  };
}

function ignore(): void {
  // Nothing to do, because a socket closes itself after an error.
}

function listenError(cause: NodeJS.ErrnoException, name: string, host: string, port: number): FatalError {
  const flag = `--${name.toLowerCase()}-port`;
  if (cause.code === "EADDRINUSE") {
    const text = `${name} port ${port} on ${host} is taken: end the other process or choose another port with ${flag}`;
    return new FatalError("port_taken", text, { cause });
  }
  const text = `${name} cannot listen on ${host}:${port}: ${cause.message}; look at --host and ${flag}`;
  return new FatalError("listen_failed", text, { cause });
}

/**
 * The maximum number of accepted connections that begin to be served at once. Their first packets are all
 * handled in one event loop turn, so a larger batch would block the loop for longer.
 */
const BATCH = 32;
/**
 * How long serving new connections may be postponed while more keep arriving. During a burst, accepting has
 * priority, so that the operating system's accept queue does not overflow. After this time, one batch is
 * served anyway.
 */
const WAIT_MS_MAX = 100;
const BUSY_POLL_MS = 1;

/**
 * Postpones serving new connections while more keep arriving, for up to `WAIT_MS_MAX` at a time. They are
 * then served in batches, which can share Raft commits.
 *
 * Node accepts only one connection per event loop turn. Serving clients meanwhile would lengthen each turn,
 * and slow down accepting until the operating system's accept queue overflows. Clients would then be reset,
 * or wait up to a minute for a TCP retry.
 */
export class Intake<Item> {
  readonly #clock: Clock;
  readonly #begin: (item: Item) => void;
  readonly #isBusy: () => boolean;
  readonly #queued: Item[] = [];
  #isRunning = false;
  /**
   * Whether a connection was accepted since `#poll` last ran. If so, more may be waiting in the operating
   * system's accept queue, and serving is postponed to accept them first.
   */
  #hasNew = false;
  #waitsSinceMs = 0;

  /**
   * `begin` is called to start serving each queued connection. It is not called while `isBusy` returns true.
   */
  constructor(clock: Clock, begin: (item: Item) => void, isBusy: () => boolean = () => false) {
    this.#clock = clock;
    this.#begin = begin;
    this.#isBusy = isBusy;
  }

  add(item: Item): void {
    this.#queued.push(item);
    this.#hasNew = true;
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#waitsSinceMs = this.#clock.monotonicMs();
    this.#clock.soon(this.#poll);
  }

  /** Empties the queue, and returns the accepted connections that were still waiting to be served. */
  clear(): Item[] {
    return this.#queued.splice(0);
  }

  readonly #poll = (): void => {
    const clock = this.#clock;
    const nowMs = clock.monotonicMs();
    const isAccepting = this.#hasNew && nowMs - this.#waitsSinceMs < WAIT_MS_MAX;
    const isBlocked = !isAccepting && this.#isBusy();
    this.#hasNew = false;
    if (!isAccepting && !isBlocked) {
      this.#waitsSinceMs = nowMs;
      for (const item of this.#queued.splice(0, BATCH)) this.#begin(item);
    }
    this.#isRunning = this.#queued.length > 0;
    if (!this.#isRunning) return;
    if (isBlocked) clock.after(BUSY_POLL_MS, this.#poll);
    else clock.soon(this.#poll);
  };
}
