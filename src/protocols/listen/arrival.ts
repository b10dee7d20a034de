/**
 * Prepares a new connection for the MQTT or HTTP server: reads the PROXY header, waits for the connection
 * rate limit, and performs the TLS handshake.
 *
 * TLS state is allocated only after the client's first TLS record has arrived and the wait is over. A silent
 * client thus costs only a socket and a timer.
 */
import type { Socket } from "node:net";
import { limits } from "../../base/limits/limits.ts";
import { type Cancel, type Clock, systemClock } from "../../base/runtime/clock.ts";
import type { ConnectionRateLimiters } from "./admission.ts";
import { offeredProtocols } from "./client-hello.ts";
import { handshakeFailure, isTlsStart, misdirectionOf, type TransportFailure } from "./failures.ts";
import { type ProxySource, readProxyHeader } from "./proxy-header.ts";
import type { HandshakeListener, TlsService } from "./tls-service.ts";

/**
 * The settings and callbacks of the protocol server that receives new connections. All its connections share
 * one instance.
 */
export interface ConnectionTarget {
  readonly name: string;
  readonly clock: Clock;
  /**
   * The accepted sockets that have not been passed to the MQTT or HTTP server yet, for example because their
   * TLS handshake is unfinished.
   */
  readonly arriving: Set<Socket>;
  /** The response to send to a client that speaks plaintext on the TLS port. */
  readonly plainResponse: Uint8Array | string;
  /** Whether the TLS handshake negotiates an HTTP version with ALPN. */
  readonly speaksHttp?: boolean;
  /** The connection rate limiters. If they are absent, new connections are not rate-limited. */
  readonly admissions?: ConnectionRateLimiters | undefined;
  accept(socket: Socket): void;
  /** Passes a plaintext connection to the protocol server. The socket must be paused. */
  acceptPlain(socket: Socket): void;
  report(failure: TransportFailure, address: string | undefined, cause?: string): void;
}

export interface ArrivalOptions {
  readonly tls: TlsService | null;
  readonly isFromProxy: boolean;
  /** Whether the socket has waited unread for so long that its client may have given up. */
  readonly mayHaveLeft: boolean;
}

const RECORD_HEADER_BYTES = 5;
const NOTHING: Buffer = Buffer.alloc(0);

export class Arrival implements HandshakeListener {
  readonly #socket: Socket;
  readonly #to: ConnectionTarget;
  readonly #tls: TlsService | null;
  readonly #mayHaveLeft: boolean;
  readonly #dueMs: number;
  /** The remote address, saved for error reports because a closed socket no longer has it. */
  readonly #peerAddress: string | undefined;
  #step: "header" | "hello" | "queue" | "handshake" | "over";
  #bytes = NOTHING;
  #source: ProxySource | null = null;
  /** Cancels the current timeout, or removes the connection from the TLS handshake queue. */
  #cancel: Cancel | undefined;
  #cancelAdmission: Cancel | undefined;

  constructor(socket: Socket, to: ConnectionTarget, { tls, isFromProxy, mayHaveLeft }: ArrivalOptions) {
    this.#socket = socket;
    this.#to = to;
    this.#tls = tls;
    this.#mayHaveLeft = mayHaveLeft;
    this.#peerAddress = isFromProxy || tls !== null ? socket.remoteAddress : undefined;
    this.#step = isFromProxy ? "header" : "hello";
    this.#dueMs = to.clock.monotonicMs() + limits.tlsHandshakeMs;
    to.arriving.add(socket);
    socket.on("data", this.#read).on("end", this.#left).on("error", this.#left).on("close", this.#closed);
    if (tls === null && !isFromProxy) this.#enqueuePlain();
    else this.#cancel = this.#deadline(limits.tlsHandshakeMs);
  }

  secured(socket: Socket): void {
    this.#tls?.silent.watch(socket, () => {
      this.#to.report(
        "tls_timeout",
        socket.remoteAddress,
        "one of many that were silent after the handshake",
      );
      socket.destroy();
    });
    this.#handOver(socket, this.#to.accept);
  }

  failed(code: string): void {
    this.#fail(handshakeFailure(code), code);
  }

  readonly #read = (chunk: Buffer): void => {
    if (this.#step === "over") return;
    this.#bytes = Buffer.concat([this.#bytes, chunk]);
    if (this.#step === "header") this.#readHeader();
    if (this.#step === "hello") {
      if (this.#tls === null) this.#enqueuePlain();
      else this.#readHello(this.#tls);
    }
    if (this.#step === "queue" && this.#hasReadEnough()) this.#stopReading();
  };

  /**
   * Handles a client that disconnects before its socket is passed to the MQTT or HTTP server. Normally this
   * is not reported, because load balancer health checks routinely connect and close. It is reported as a
   * failure if the client gave up while queued for its TLS handshake.
   */
  readonly #left = (): void => {
    if (this.#step === "queue" && this.#tls !== null)
      this.#fail("tls_abandoned", "it waited behind other handshakes");
    else this.#socket.destroy();
  };

  readonly #closed = (): void => {
    this.#cancel?.();
    this.#cancelAdmission?.();
    this.#to.arriving.delete(this.#socket);
  };

  /**
   * Reads the PROXY protocol header from a connection that comes from a load balancer's address. A missing
   * header is accepted, because health probes and the CLI may connect directly from the same address.
   */
  #readHeader(): void {
    const header = readProxyHeader(this.#bytes);
    if (header === "malformed") this.#fail("proxy_header_invalid");
    else if (header !== "incomplete") {
      this.#source = header.source;
      this.#bytes = this.#bytes.subarray(header.length);
      this.#step = "hello";
    }
  }

  #readHello(tls: TlsService): void {
    const bytes = this.#bytes;
    if (bytes.length < RECORD_HEADER_BYTES) return;
    const length = RECORD_HEADER_BYTES + bytes.readUInt16BE(3);
    if (!isTlsStart(bytes)) {
      this.#report(misdirectionOf(bytes) ?? "tls_expected");
      // The client sent plaintext to the TLS port. Send it an error, but keep reading until the handshake
      // timeout. Closing the socket now could send a TCP reset that discards the error.
      this.#socket.end(this.#to.plainResponse);
    } else if (length > limits.tlsHelloBytesMax) this.#fail("tls_failed", "the first record is too long");
    else if (bytes.length >= length) this.#enqueue(tls);
  }

  /**
   * Returns whether to stop reading from a new connection that is waiting for its turn to be served. Reading
   * stops at a size limit, or once the client has sent a packet that must be processed even if it hangs up,
   * such as PUBLISH.
   *
   * The only purpose of reading so early is to notice a hang-up and drop the connection. Its stale CONNECT
   * could otherwise take over the session from the client's next connection, and trigger the will message.
   */
  #hasReadEnough(): boolean {
    const bytes = this.#bytes;
    if (this.#tls !== null) return bytes.length > limits.tlsHelloBytesMax;
    return bytes.length > limits.connectPacketBytesMax || hasWorkBehindConnect(bytes);
  }

  #enqueuePlain(): void {
    this.#step = "queue";
    this.#cancel?.();
    // The socket has waited so long that its client may have closed it. Allow two event loop turns to find
    // out: Node reads the pending bytes in the first, and the end of input in the second.
    if (this.#mayHaveLeft) systemClock.soon(() => systemClock.soon(() => this.#awaitTurn()));
    else this.#awaitTurn();
  }

  #awaitTurn(): void {
    if (this.#socket.destroyed) return;
    if (this.#to.admissions === undefined) this.#passPlain();
    else this.#cancelAdmission = this.#to.admissions.plain.add(() => this.#passPlain());
  }

  /** Queues the connection for its TLS handshake. The handshake timeout is suspended while it waits. */
  #enqueue(tls: TlsService): void {
    const remainingMs = Math.max(0, Math.ceil(this.#dueMs - this.#to.clock.monotonicMs()));
    this.#step = "queue";
    this.#cancel?.();
    const admission = this.#to.admissions?.tls;
    const queue = (): void => {
      this.#cancel = tls.queue.add(this.#to.name, () => this.#begin(tls, remainingMs));
    };
    if (admission === undefined) queue();
    else this.#cancelAdmission = admission.add(queue);
  }

  #begin(tls: TlsService, remainingMs: number): void {
    if (this.#socket.destroyed) return;
    this.#step = "handshake";
    this.#cancel = this.#deadline(remainingMs);
    const offered = this.#to.speaksHttp ? offeredProtocols(this.#bytes) : [];
    this.#stopReading();
    tls.handshake(this.#socket, this, offered);
  }

  #deadline(afterMs: number): Cancel {
    const { clock } = this.#to;
    return clock.after(afterMs, () => {
      // Wait one more event loop turn before timing the connection out. If this process was busy, the
      // client's bytes may have arrived in time but not been read yet.
      this.#cancel = clock.soon(() => {
        if (this.#step === "header" && this.#bytes.length > 0) this.#fail("proxy_header_invalid");
        else if (this.#tls === null) this.#enqueuePlain();
        else this.#fail("tls_timeout");
      });
    });
  }

  #stopReading(): void {
    this.#socket.pause().off("data", this.#read).off("end", this.#left);
    if (this.#bytes.length > 0) this.#socket.unshift(this.#bytes);
    this.#bytes = NOTHING;
  }

  #passPlain(): void {
    this.#stopReading();
    this.#handOver(this.#socket, this.#to.acceptPlain);
  }

  #handOver(socket: Socket, accept: (socket: Socket) => void): void {
    if (this.#socket.destroyed) return;
    this.#step = "over";
    this.#closed();
    this.#socket.off("error", this.#left).off("close", this.#closed);
    if (this.#source !== null) {
      // Override the address on the socket itself, so that all later code sees the client's address instead
      // of the proxy's.
      const { address, port } = this.#source;
      Object.defineProperties(socket, {
        remoteAddress: { value: address },
        remotePort: { value: port },
        isProxied: { value: true },
      });
    }
    accept(socket);
  }

  #report(failure: TransportFailure, cause?: string): void {
    if (this.#step !== "over") this.#to.report(failure, this.#source?.address ?? this.#peerAddress, cause);
    this.#step = "over";
  }

  #fail(failure: TransportFailure, cause?: string): void {
    this.#report(failure, cause);
    this.#socket.destroy();
  }
}

/**
 * The MQTT packet type number of PINGREQ (MQTT 5.0, 2.1.2). It is the cutoff for deciding whether to serve a
 * client that hung up before its CONNECT was handled. A packet with a lower number, such as PUBLISH, still
 * has work for the broker. The rest (PINGREQ, PINGRESP, DISCONNECT, AUTH) only concern the connection itself.
 */
const PINGREQ = 12;
const LENGTH_BYTES_MAX = 4;

/**
 * Returns whether the CONNECT packet is followed by a packet that needs processing, such as a PUBLISH. Such a
 * connection must be served even if its client has already disconnected.
 */
function hasWorkBehindConnect(bytes: Buffer): boolean {
  let length = 0;
  for (let nth = 0; nth < LENGTH_BYTES_MAX; nth += 1) {
    const digit = bytes[1 + nth];
    if (digit === undefined) break;
    length += (digit & 0x7f) * 0x80 ** nth;
    if (digit >= 0x80) continue;
    const next = bytes[2 + nth + length];
    return next !== undefined && next >> 4 < PINGREQ;
  }
  return false;
}
