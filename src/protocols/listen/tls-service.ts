/**
 * Provides TLS for the MQTT and HTTP servers, which share one certificate, one set of session ticket keys and
 * one handshake queue.
 */

import { constants, randomBytes } from "node:crypto";
import type { Socket } from "node:net";
import {
  createServer,
  type SecureContextOptions,
  type Server,
  type TLSSocket,
  type TlsOptions,
} from "node:tls";
import { limits } from "../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Metrics } from "../../base/runtime/metrics.ts";
import { noteCertificate } from "../../services/security/client-certificate.ts";
import type {
  ServedCertificate,
  ServedCertificateOptions,
} from "../../services/security/served-certificate.ts";
import { AdaptiveLifo } from "./adaptive-lifo.ts";

export interface HandshakeListener {
  secured(socket: TLSSocket): void;
  /** Called with Node's error code when the TLS handshake fails. */
  failed(code: string): void;
}

/** The ALPN names of the supported HTTP versions, in order of preference. */
const HTTP_PROTOCOLS = ["h2", "http/1.1"];
const TICKET_KEYS_BYTES = 48;

export class TlsService {
  readonly certificate: ServedCertificate;
  readonly queue: HandshakeQueue;
  readonly silent: SilentConnections;
  /** Called after the certificate or the session ticket keys in `material` have changed. */
  onRenewed: () => void = () => undefined;
  #material: ReturnType<ServedCertificate["material"]> = {};
  /**
   * Performs the TLS handshakes of clients that offer no HTTP version through ALPN, such as MQTT clients.
   * `#httpServer` performs the others. Two are needed because a Node.js server with an ALPN list rejects
   * clients that offer only other protocols. Neither listens on a port.
   */
  readonly #server: Server;
  readonly #httpServer: Server;
  readonly #listeners = new WeakMap<Socket, HandshakeListener>();
  readonly #handshakes = { full: 0, resumed: 0 };
  readonly #timers: readonly Cancel[];
  readonly #clock: Clock;
  #open = 0;

  constructor(certificate: ServedCertificate, { clock, tlsClientCa }: ServedCertificateOptions) {
    this.certificate = certificate;
    this.#clock = clock;
    this.queue = new HandshakeQueue(clock);
    this.silent = new SilentConnections(clock);
    const requestCert = tlsClientCa !== null;
    // Do not reject an invalid client certificate in the handshake. Authentication checks it later, and can
    // report the reason or accept a password instead.
    const options = { ...this.#context(), requestCert, rejectUnauthorized: false };
    this.#server = this.#createServer(options);
    this.#httpServer = this.#createServer({ ...options, ALPNProtocols: HTTP_PROTOCOLS });
    // Reload the TLS settings with new session ticket keys. Old tickets then stop working, so a client cannot
    // resume a TLS session that was verified by a CA that is no longer trusted.
    const renew = (): void => {
      const context = this.#context();
      for (const server of [this.#server, this.#httpServer]) server.setSecureContext(context);
      this.onRenewed();
    };
    this.#timers = [certificate.watch(renew), clock.every(limits.tlsSessionMs, renew)];
  }

  /** The current certificate, private key and session ticket keys. */
  get material(): ReturnType<ServedCertificate["material"]> {
    return this.#material;
  }

  /** The number of open connections that have completed their TLS handshake. */
  get open(): number {
    return this.#open;
  }

  /**
   * Starts a TLS handshake, and reports the result to `listener`. It negotiates an HTTP version if the
   * `offered` ALPN names include one.
   */
  handshake(socket: Socket, listener: HandshakeListener, offered: readonly string[] = []): void {
    // Disallow half-open connections for now, so that the handshake ends if the client disconnects.
    socket.allowHalfOpen = false;
    this.#listeners.set(socket, listener);
    const isHttp = offered.some((name) => HTTP_PROTOCOLS.includes(name));
    (isHttp ? this.#httpServer : this.#server).emit("connection", socket);
  }

  register(metrics: Metrics): void {
    metrics.gauge(
      "tls_certificate_expiry_timestamp_seconds",
      "When the served certificate expires, in seconds since 1970",
      () => this.certificate.pair().expiresAtMs / 1_000,
    );
    metrics.totals("tls_handshakes", "TLS handshakes finished", "kind", () =>
      Object.entries(this.#handshakes),
    );
  }

  close(): void {
    for (const cancel of this.#timers) cancel();
  }

  readonly #closed = (): void => {
    this.#open -= 1;
  };

  #createServer(options: TlsOptions): Server {
    const server = createServer(options);
    server.on("secureConnection", (socket) => {
      this.#handshakes[socket.isSessionReused() ? "resumed" : "full"] += 1;
      this.#open += 1;
      socket.on("close", this.#closed);
      socket.allowHalfOpen = true;
      // Destroy the socket on errors, because Node leaves it open after a corrupt TLS record.
      socket.on("error", () => socket.destroy());
      if (options.requestCert) noteCertificate(socket, this.certificate.clientChains, this.#clock.nowMs());
      this.#takeListener(socket)?.secured(socket);
    });
    server.on("tlsClientError", (error: NodeJS.ErrnoException, socket) => {
      this.#takeListener(socket)?.failed(error.code ?? "");
    });
    return server;
  }

  #context(): SecureContextOptions {
    this.#material = { ticketKeys: randomBytes(TICKET_KEYS_BYTES), ...this.certificate.material() };
    return {
      ...this.#material,
      // A TLS session can be resumed only under the same session id context, so give all processes the same
      // one. By default, Node.js derives it from the command line, which differs between them.
      sessionIdContext: "jangada",
      minVersion: "TLSv1.2",
      sessionTimeout: limits.tlsSessionMs / 1_000,
      // Disable TLS renegotiation. Handshakes are expensive, so new connections queue for theirs. By
      // renegotiating, a connected client could run more handshakes without queueing.
      secureOptions: constants.SSL_OP_NO_RENEGOTIATION,
    };
  }

  /**
   * Removes and returns the callbacks that wait for this TLS socket's handshake. They are stored under the
   * underlying TCP socket, which Node.js exposes only through the private `_parent` field.
   *
   * The alternatives do not work:
   *
   * - Storing them by client address: a client that rejects our certificate often resets the connection, and
   *   a reset socket has no address.
   * - Constructing the `TLSSocket` ourselves: Node.js would then not verify client certificates.
   */
  #takeListener(socket: TLSSocket): HandshakeListener | undefined {
    const { _parent: wrapped } = socket as TLSSocket & { _parent: Socket };
    const listener = this.#listeners.get(wrapped);
    this.#listeners.delete(wrapped);
    return listener;
  }
}

/**
 * Paces TLS handshakes through the scheduler. Responding to a ClientHello is expensive, and runs on the
 * thread that also serves clients and Raft.
 */
export class HandshakeQueue {
  readonly #clock: Clock;
  /**
   * One queue for each protocol. They take turns, so that a health check over HTTPS does not wait behind
   * thousands of MQTT devices.
   */
  readonly #queues = new Map<string, AdaptiveLifo>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Queues a TLS handshake. `begin` is called when it may start. */
  add(protocol: string, begin: () => void): Cancel {
    const queue = this.#queues.getOrInsertComputed(protocol, () => new AdaptiveLifo(this.#clock));
    // Node.js does the expensive work on a ClientHello one tick after the handshake starts. Use the
    // scheduler's promise API, which waits for that tick before it starts the next task.
    void this.#clock.scheduler.nextTurn(`TLS ${protocol}`).then(() => queue.take()?.());
    return queue.add(begin);
  }
}

/**
 * Closes connections that send nothing after their TLS handshake, but only when there are many, because each
 * uses tens of KiB. While there are few, the protocol server's longer timeout applies, which a slow modem may
 * need.
 */
class SilentConnections {
  readonly #clock: Clock;
  /** The sockets that completed their TLS handshake within the last `limits.tlsHandshakeMs`. */
  readonly #recent = new Set<Socket>();
  #tooManyUntilMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  watch(socket: Socket, onSilent: () => void): void {
    this.#recent.add(socket);
    const look = (): void => {
      if (isSilent(socket) && this.#areTooMany()) onSilent();
      this.#recent.delete(socket);
    };
    // Allow one more event loop turn, because after a long turn the client's bytes may have arrived but not
    // been read.
    this.#clock.after(limits.tlsHandshakeMs, () => this.#clock.soon(look));
  }

  /**
   * Returns whether the node is being flooded with connections that complete the TLS handshake and then send
   * nothing. Such connections are closed while this is true.
   *
   * It stays true for `limits.tlsHandshakeMs` after their number was last over the limit. That way the whole
   * flood is closed, and not just the part above the limit.
   */
  #areTooMany(): boolean {
    const nowMs = this.#clock.monotonicMs();
    let silent = 0;
    for (const socket of this.#recent) {
      if (isSilent(socket)) silent += 1;
      if (silent <= limits.tlsSilentMax) continue;
      this.#tooManyUntilMs = nowMs + limits.tlsHandshakeMs;
      break;
    }
    return nowMs <= this.#tooManyUntilMs;
  }
}

function isSilent({ destroyed, bytesRead }: Socket): boolean {
  return !destroyed && bytesRead === 0;
}
