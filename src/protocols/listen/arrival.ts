/**
 * A connection on its way to a protocol server: the PROXY header, its turn, then the TLS handshake. No TLS state exists before the first record is complete
 * and has had its turn, so a silent client costs a socket and a timer.
 */
import type { Socket } from "node:net";
import { limits } from "../../base/limits/limits.js";
import { type Cancel, type Clock, systemClock } from "../../base/runtime/clock.js";
import type { Admissions } from "./admission.js";
import { offeredProtocols } from "./client-hello.js";
import { type Failure, handshakeFailure, isTlsStart, misdirectionOf } from "./failures.js";
import { readProxyHeader, type Source } from "./proxy-header.js";
import type { HandshakeListener, TlsService } from "./tls-service.js";

/** The same for all connections of a protocol server. */
export interface Destination {
  readonly name: string;
  readonly clock: Clock;
  /** Sockets that have not reached the protocol server yet. */
  readonly arriving: Set<Socket>;
  /** The answer to plain text on the TLS port. */
  readonly plainAnswer: Uint8Array | string;
  /** Whether the TLS handshake chooses a version of HTTP. */
  readonly speaksHttp?: boolean;
  /** Without them, connections enter as they come. */
  readonly admissions?: Admissions | undefined;
  accept(socket: Socket): void;
  /** Takes a paused socket. */
  acceptPlain(socket: Socket): void;
  report(failure: Failure, address: string | undefined, cause?: string): void;
}

export interface ArrivalOptions {
  readonly tls: TlsService | null;
  readonly isFromProxy: boolean;
  /** The socket has waited unread for a long time. */
  readonly mayHaveLeft: boolean;
}

const RECORD_HEADER_BYTES = 5;
const NOTHING: Buffer = Buffer.alloc(0);

export class Arrival implements HandshakeListener {
  readonly #socket: Socket;
  readonly #to: Destination;
  readonly #tls: TlsService | null;
  readonly #mayHaveLeft: boolean;
  readonly #dueMs: number;
  /** Saved, because a closed socket no longer has its address. */
  readonly #peerAddress: string | undefined;
  #step: "header" | "hello" | "queue" | "handshake" | "over";
  #bytes = NOTHING;
  #source: Source | null = null;
  /** Cancels the deadline, or the place in the queue of handshakes. */
  #cancel: Cancel | undefined;
  #cancelAdmission: Cancel | undefined;

  constructor(socket: Socket, to: Destination, { tls, isFromProxy, mayHaveLeft }: ArrivalOptions) {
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

  /** A balancer's health check connects and closes without sending, which is no failure. */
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

  /** The header is optional: probes and the command line may come from the same addresses as the balancer. */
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
      // The rest is read until the deadline: a reset could take the answer with it.
      this.#socket.end(this.#to.plainAnswer);
    } else if (length > limits.tlsHelloBytesMax) this.#fail("tls_failed", "the first record is too long");
    else if (bytes.length >= length) this.#enqueue(tls);
  }

  /**
   * A waiting socket is read to notice a client that gives up. Let in later, its CONNECT would take the session from the
   * client's next connection, and publish the will of a device that is well.
   */
  #hasReadEnough(): boolean {
    const bytes = this.#bytes;
    if (this.#tls !== null) return bytes.length > limits.tlsHelloBytesMax;
    return bytes.length > limits.connectPacketBytesMax || hasWorkBehindConnect(bytes);
  }

  #enqueuePlain(): void {
    this.#step = "queue";
    this.#cancel?.();
    // Node reads the waiting bytes in one turn of the real event loop, and the end behind them in the next.
    if (this.#mayHaveLeft) systemClock.soon(() => systemClock.soon(() => this.#awaitTurn()));
    else this.#awaitTurn();
  }

  #awaitTurn(): void {
    if (this.#socket.destroyed) return;
    if (this.#to.admissions === undefined) this.#passPlain();
    else this.#cancelAdmission = this.#to.admissions.plain.add(() => this.#passPlain());
  }

  /** The deadline is suspended while the client waits for this node. */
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
      // After a long turn the client's bytes may have come without being read.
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
      // On the socket itself, so that every reader of an address gets the client's.
      const { address, port } = this.#source;
      Object.defineProperties(socket, { remoteAddress: { value: address }, remotePort: { value: port } });
    }
    accept(socket);
  }

  #report(failure: Failure, cause?: string): void {
    if (this.#step !== "over") this.#to.report(failure, this.#source?.address ?? this.#peerAddress, cause);
    this.#step = "over";
  }

  #fail(failure: Failure, cause?: string): void {
    this.#report(failure, cause);
    this.#socket.destroy();
  }
}

/** MQTT 5.0, 2.1.2. Like the types above it, PINGREQ asks for no work. */
const PINGREQ = 12;
const LENGTH_BYTES_MAX = 4;

/** Whether an MQTT packet that asks for work follows the first one, so that the connection counts even after its client has left. */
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
