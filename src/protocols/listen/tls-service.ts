/** TLS for both protocol servers: one certificate, one set of session tickets and one queue of handshakes. */

import { constants, randomBytes } from "node:crypto";
import type { Socket } from "node:net";
import {
  createServer,
  type SecureContextOptions,
  type Server,
  type TLSSocket,
  type TlsOptions,
} from "node:tls";
import { limits } from "../../base/limits/limits.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import type { Metrics } from "../../base/runtime/metrics.js";
import { noteCertificate } from "../../services/security/client-certificate.js";
import type {
  ServedCertificate,
  ServedCertificateOptions,
} from "../../services/security/served-certificate.js";
import { AdaptiveLifo } from "./adaptive-lifo.js";

export interface HandshakeListener {
  secured(socket: TLSSocket): void;
  /** With the code of Node's error. */
  failed(code: string): void;
}

/** By preference. */
const HTTP_PROTOCOLS = ["h2", "http/1.1"];
const TICKET_KEYS_BYTES = 48;

export class TlsService {
  readonly certificate: ServedCertificate;
  readonly queue: HandshakeQueue;
  readonly silent: SilentConnections;
  /** Called when `material` has changed. */
  onRenewed: () => void = () => undefined;
  #material: ReturnType<ServedCertificate["material"]> = {};
  /** Neither listens. The first selects no ALPN protocol, because with a list Node turns away clients that offer only other names. */
  readonly #server: Server;
  readonly #httpServer: Server;
  readonly #listeners = new WeakMap<Socket, HandshakeListener>();
  readonly #handshakes = { full: 0, resumed: 0 };
  readonly #timers: readonly Cancel[];
  #open = 0;

  constructor(certificate: ServedCertificate, { clock, tlsClientCa }: ServedCertificateOptions) {
    this.certificate = certificate;
    this.queue = new HandshakeQueue(clock);
    this.silent = new SilentConnections(clock);
    const requestCert = tlsClientCa !== null;
    // The login judges a client's certificate, because it can tell the cause and take a password instead.
    const options = { ...this.#context(), requestCert, rejectUnauthorized: false };
    this.#server = this.#createServer(options);
    this.#httpServer = this.#createServer({ ...options, ALPNProtocols: HTTP_PROTOCOLS });
    // A new context has new ticket keys, so no session outlives the authorities that it was checked against.
    const renew = (): void => {
      const context = this.#context();
      for (const server of [this.#server, this.#httpServer]) server.setSecureContext(context);
      this.onRenewed();
    };
    this.#timers = [certificate.watch(renew), clock.every(limits.tlsSessionMs, renew)];
  }

  /** What is served now, with the keys of the session tickets. */
  get material(): ReturnType<ServedCertificate["material"]> {
    return this.#material;
  }

  /** Connections that have finished their handshake. */
  get open(): number {
    return this.#open;
  }

  /** Selects a version of HTTP if one is among the `offered` ALPN names. */
  handshake(socket: Socket, listener: HandshakeListener, offered: readonly string[] = []): void {
    // A client that leaves during the handshake ends it.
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
      // Node leaves the socket open after a broken record.
      socket.on("error", () => socket.destroy());
      if (options.requestCert) noteCertificate(socket);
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
      // Node would derive it from the command line, which differs between the processes of a node.
      sessionIdContext: "jangada",
      minVersion: "TLSv1.2",
      sessionTimeout: limits.tlsSessionMs / 1_000,
      // A renegotiation would be a handshake outside the queue.
      secureOptions: constants.SSL_OP_NO_RENEGOTIATION,
    };
  }

  /**
   * Node has no public way from a server's TLS socket to the socket that it wraps. The addresses cannot link them: a client that rejects the
   * certificate often resets the connection, which then has none. A `TLSSocket` made without a server does not judge a client's certificate.
   */
  #takeListener(socket: TLSSocket): HandshakeListener | undefined {
    const { _parent: wrapped } = socket as TLSSocket & { _parent: Socket };
    const listener = this.#listeners.get(wrapped);
    this.#listeners.delete(wrapped);
    return listener;
  }
}

/** The costly step of a TLS handshake, the answer to a ClientHello, runs on the thread that also serves clients and Raft. */
export class HandshakeQueue {
  readonly #clock: Clock;
  /** One queue for each protocol. They take turns, so that a health check over HTTPS does not wait behind thousands of MQTT devices. */
  readonly #queues = new Map<string, AdaptiveLifo>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs `begin` in its turn. */
  add(protocol: string, begin: () => void): Cancel {
    const queue = this.#queues.get(protocol) ?? new AdaptiveLifo(this.#clock);
    this.#queues.set(protocol, queue);
    // Node reads the ClientHello on the next tick, which the scheduler awaits after a promise.
    void this.#clock.scheduler.nextTurn(`TLS ${protocol}`).then(() => queue.take()?.());
    return queue.add(begin);
  }
}

/**
 * Closes connections that send nothing after their TLS handshake, when there are many: each holds tens of KiB. A few keep the protocol server's longer
 * deadline, because a modem may need it.
 */
class SilentConnections {
  readonly #clock: Clock;
  /** Their handshake ended within the last `tlsHandshakeMs`. */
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
    // After a long turn the client's bytes may have come without being read.
    this.#clock.after(limits.tlsHandshakeMs, () => this.#clock.soon(look));
  }

  /** Stays true for one more timeout, so that the last connections of a burst are closed too. */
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
