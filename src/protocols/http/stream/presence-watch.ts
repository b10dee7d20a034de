/**
 * Detects when the client of an event stream with `?presence=` has lost its network connection, so that it is
 * no longer shown as online.
 *
 * - An HTTP/2 client is probed with PING frames.
 * - An HTTP/1.1 client sends nothing after its request. If it is known to reconnect automatically, its stream
 *   is closed periodically to make it do so. This also works through a proxy.
 * - For other clients, only the state of the TCP connection is checked.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Http2Session } from "node:http2";
import { limits } from "../../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../../base/runtime/clock.ts";
import { reconnectsByItself } from "../../../base/runtime/sse-clients.ts";
import { type Ends, findUnresponsivePeers } from "../../../base/runtime/tcp-table.ts";
import { Http2Response } from "../http2-exchange.ts";

export interface WatchedStream {
  /**
   * Tests whether the client is still online, by ending its event stream and so making it reconnect. The test
   * is skipped if an online client might fail it: when the client still has messages to read first, or when
   * this node might reject its new request.
   */
  renew(): void;
  /** Aborts the stream because its client is unreachable. */
  lost(): void;
}

/**
 * Some event stream clients are forced to reconnect periodically, to prove that they are online. Their
 * periods differ by up to this fraction, so that clients that connected together do not all reconnect
 * together.
 */
const SPREAD = 1 / 4;
/**
 * The server tests whether an event stream's client is online by making it reconnect. If that test has to be
 * skipped, for example because the client is still reading messages, it is tried again after this delay.
 */
const RENEW_AGAIN_MS = 5_000;
/**
 * Staggers the times at which event stream clients are forced to reconnect, without using randomness. The
 * values `(n * GOLDEN_RATIO) % 1` are spread evenly between 0 and 1.
 */
const GOLDEN_RATIO = 0.618_034;

export class PresenceWatch {
  readonly #clock: Clock;
  readonly #findUnanswered: typeof findUnresponsivePeers;
  /** The outstanding PING of each HTTP/2 connection. All event streams on the connection share it. */
  readonly #pings = new WeakMap<Http2Session, Promise<void>>();
  readonly #sockets = new Map<WatchedStream, Ends>();
  #cancelLooks: Cancel = () => undefined;
  #renewed = 0;

  constructor(clock: Clock, find = findUnresponsivePeers) {
    this.#clock = clock;
    this.#findUnanswered = find;
  }

  /** Monitors whether the stream's client is still reachable, until the returned function is called. */
  add(request: IncomingMessage, response: ServerResponse, stream: WatchedStream): Cancel {
    const session = response instanceof Http2Response ? response.stream.session : undefined;
    if (session !== undefined) return this.#byPing(session, stream);
    const cancelTcp = this.#byTcp(request.socket, stream);
    const cancelRenewal = reconnectsByItself((name) => request.headers[name])
      ? this.#byRenewal(stream)
      : undefined;
    return () => {
      cancelTcp();
      cancelRenewal?.();
    };
  }

  /**
   * Pings an HTTP/2 client periodically, and aborts its event stream after too many periods without an
   * answer.
   *
   * It counts timer ticks rather than elapsed time. If this process freezes and cannot read the answer, the
   * whole freeze counts as one tick, so a healthy client is not dropped.
   */
  #byPing(session: Http2Session, stream: WatchedStream): Cancel {
    let unanswered = 0;
    return this.#clock.every(limits.presencePingPeriodMs, () => {
      unanswered += 1;
      if (unanswered > limits.presencePingPeriodsMax) stream.lost();
      else
        void this.#ping(session).then(() => {
          unanswered = 0;
        });
    });
  }

  /**
   * Sends an HTTP/2 PING unless one is outstanding, and resolves when the client acknowledges it.
   *
   * After GOAWAY, Node sends no PINGs, so the promise never resolves and the client will be treated as
   * unreachable. That is acceptable, because it has to reconnect anyway.
   */
  #ping(session: Http2Session): Promise<void> {
    const ping =
      this.#pings.get(session) ??
      new Promise<void>((resolve) => {
        if (session.destroyed) return;
        session.ping((error) => {
          this.#pings.delete(session);
          if (error === null) resolve();
        });
      });
    this.#pings.set(session, ping);
    return ping;
  }

  #byRenewal(stream: WatchedStream): Cancel {
    this.#renewed += 1;
    const part = 1 - SPREAD * ((this.#renewed * GOLDEN_RATIO) % 1);
    // Round the time until the forced reconnect down to a multiple of 100 ms. Node keeps one timer list per
    // distinct duration, so this lets many streams share a few lists.
    const periodMs = 100 * Math.floor((part * limits.presenceRenewalMs) / 100);
    const renew = (): void => {
      cancel = this.#clock.after(RENEW_AGAIN_MS, renew);
      stream.renew();
    };
    let cancel = this.#clock.after(periodMs, renew);
    return () => cancel();
  }

  #byTcp(socket: Ends, stream: WatchedStream): Cancel {
    if (this.#sockets.size === 0)
      this.#cancelLooks = this.#clock.every(limits.sseCommentPeriodMs, () => void this.#lookAtTcp());
    this.#sockets.set(stream, socket);
    return () => {
      if (this.#sockets.delete(stream) && this.#sockets.size === 0) this.#cancelLooks();
    };
  }

  async #lookAtTcp(): Promise<void> {
    const isUnanswered = await this.#findUnanswered();
    for (const [stream, socket] of this.#sockets) if (isUnanswered(socket)) stream.lost();
  }
}
