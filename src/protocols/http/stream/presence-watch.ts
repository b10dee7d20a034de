/**
 * Notices when the client of a stream with a presence has lost its network. HTTP/2 has PING for that. A client of HTTP/1.1 says
 * nothing after its request, so one that is known to reconnect has its stream renewed, which also works through a proxy. Of any
 * other client, only TCP knows whether it is there.
 */
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from "node:http";
import type { Http2Session } from "node:http2";
import { limits } from "../../../base/limits/limits.js";
import type { Cancel, Clock } from "../../../base/runtime/clock.js";
import { type Ends, findUnanswered } from "../../../base/runtime/tcp-table.js";
import { Http2Response } from "../http2-exchange.js";
import { isEventSource } from "./stream-formats.js";

export interface WatchedStream {
  /** Ends the stream so that its client comes back at once, unless that would harm it now. */
  renew(): void;
  /** Breaks the stream off. */
  lost(): void;
}

/** Renewals are spread over the last quarter of their period, so that a crowd which came together does not return together. */
const SPREAD = 1 / 4;
/** A renewal that was put off is tried again after this time. */
const RENEW_AGAIN_MS = 5_000;
/** Multiples of this lie evenly between whole numbers. */
const GOLDEN_RATIO = 0.618_034;

function reconnects(headers: IncomingHttpHeaders): boolean {
  return isEventSource(headers) || /text\/event-stream *; *renew=true/i.test(headers.accept ?? "");
}

export class PresenceWatch {
  readonly #clock: Clock;
  readonly #findUnanswered: typeof findUnanswered;
  /** The PING that is under way on a connection, which all its streams share. */
  readonly #pings = new WeakMap<Http2Session, Promise<void>>();
  readonly #sockets = new Map<WatchedStream, Ends>();
  #cancelLooks: Cancel = () => undefined;
  #renewed = 0;

  constructor(clock: Clock, find = findUnanswered) {
    this.#clock = clock;
    this.#findUnanswered = find;
  }

  /** Watches until the returned function is called. */
  add(request: IncomingMessage, response: ServerResponse, stream: WatchedStream): Cancel {
    const session = response instanceof Http2Response ? response.stream.session : undefined;
    if (session !== undefined) return this.#byPing(session, stream);
    const cancelTcp = this.#byTcp(request.socket, stream);
    const cancelRenewal = reconnects(request.headers) ? this.#byRenewal(stream) : undefined;
    return () => {
      cancelTcp();
      cancelRenewal?.();
    };
  }

  /** Periods are counted, not time, so that a pause of this process is not taken for the client's silence. */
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

  /** Never resolves without an answer. Node sends no PING after GOAWAY, and such a connection's streams have to move anyway. */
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
    // Node keeps a list of timers for each distinct period.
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
