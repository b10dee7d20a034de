/**
 * The outbound connection to one peer for one lane (traffic class). It connects, authenticates and sends its
 * queued frames, and reconnects whenever the connection is lost or goes silent. It receives only handshake
 * messages and pongs.
 *
 * A frame sent while disconnected waits for the current or next connection attempt. If that attempt fails,
 * the frame is dropped: it would be stale, and both Raft and RPC callers retry.
 */

import { isReplacementId } from "../base/replacement-ids.ts";
import type { NodeId, Timers } from "../base/types.ts";
import {
  type EncodedFrame,
  encodeLinkFrame,
  malformedFrame,
  type WireFrame,
  WireKind,
} from "./frame-codec.ts";
import {
  DialerHandshake,
  type HandshakeRefusalCode,
  type HandshakeSelf,
  isProbe,
  isTooOld,
  type ProbeResult,
  type ProcessIdentity,
  type Refusal,
  refusalText,
} from "./handshake.ts";
import { PeerConnection } from "./peer-connection.ts";
import { connectToPeer, type PeerNameResolver, parseAddress } from "./peer-sockets.ts";
import { bindingOf, dialTls } from "./peer-tls.ts";
import { PeerSendQueue } from "./send-queue.ts";
import { LANE_BYTES_MAX, type TransportTimings } from "./timings.ts";
import type { Lane } from "./transport.ts";

/**
 * The maximum bytes passed to the socket in one write. The rest stays in the send queue, where it can still
 * be dropped.
 */
const WRITE_BYTES = 1024 * 1024;

/**
 * The number of failed attempts to connect to a peer after which one warning is logged. That many attempts
 * take several hundred milliseconds. A peer that is merely restarting is listening again by then, and causes
 * no warning.
 */
const FAILURES_BEFORE_WARNING = 6;

/**
 * The factor by which pings slow down on a peer connection for log entries or snapshots while it is idle. The
 * separate connection for heartbeats keeps the normal rate, which is enough to detect a dead peer.
 */
const IDLE_PINGS = 5;
/** For how long a lost connection counts in `recentLosses`. */
const LOSS_WINDOW_MS = 60_000;
const PING = encodeLinkFrame(WireKind.Ping, new Uint8Array(0));

export interface PeerLinkOptions {
  readonly peer: NodeId;
  /** Returns the peer's possible addresses (`host:port`), the most likely first. */
  readonly addresses: () => readonly string[];
  readonly lane: Lane;
  readonly resolve: PeerNameResolver;
  /** Returns this node's current identity and secret for a handshake. */
  readonly self: () => HandshakeSelf;
  readonly admit: (peer: ProcessIdentity) => HandshakeRefusalCode | null;
  readonly ticker: Timers;
  /** Returns the monotonic time, excluding periods in which this node's event loop was stalled. */
  readonly nowMs: () => number;
  readonly random: () => number;
  readonly timings: TransportTimings;
  /**
   * Called when frames to the peer may have been lost. `hasHungUp` is true if the peer closed a working
   * connection.
   */
  readonly onUnreachable: (hasHungUp: boolean) => void;
  readonly onHeard: () => void;
  readonly onMet: (peer: ProcessIdentity) => void;
  readonly onRefused: (refusal: Refusal) => void;
  readonly onProbed: (result: ProbeResult) => void;
  readonly onWarning: (facts: Readonly<Record<string, unknown>>, text: string) => void;
}

export class PeerLink {
  readonly #options: PeerLinkOptions;
  readonly #queue: PeerSendQueue;
  /** The `host:port` that was dialed in the latest attempt to connect to the peer. */
  #address = "";
  #wasThere = false;
  #connection: PeerConnection | null = null;
  #handshake: DialerHandshake | null = null;
  /**
   * The authenticated identity of the remote node. It is set during the handshake, before that node has
   * accepted or rejected this one.
   */
  #acceptor: ProcessIdentity | null = null;
  #isConnected = false;
  #isTls = false;
  /**
   * Whether to make one plaintext attempt at the same address. It is set when the peer closes the connection
   * during the TLS handshake, as a node without a cluster secret does. That attempt only finds out why.
   */
  #triesPlain = false;
  #isUp = false;
  #isRefused = false;
  #wasProbe = false;
  #awaitsDrain = false;
  #flushIsDue = false;
  #isFullReported = false;
  #failures = 0;
  #attemptMs = 0;
  #upMs = 0;
  #heardMs = 0;
  #wroteMs = 0;
  /**
   * Whether this peer connection has sent no data since it last received a pong. An idle connection is pinged
   * less often. The connection that carries Raft heartbeats never counts as idle.
   */
  #isIdle = false;
  #cancelRetry: (() => void) | null = null;
  #onClosed: (() => void) | null = null;
  #isClosed = false;
  /** The times at which a working connection was recently lost. */
  #lostAtMs: readonly number[] = [];

  /** Creates the link and starts connecting immediately. */
  constructor(options: PeerLinkOptions) {
    this.#options = options;
    this.#queue = new PeerSendQueue(LANE_BYTES_MAX[options.lane]);
    this.#dial();
  }

  get isUp(): boolean {
    return this.#isUp;
  }

  /** How often a working connection was lost within the last minute. */
  get recentLosses(): number {
    return this.#recentLossTimes().length;
  }

  #recentLossTimes(): readonly number[] {
    const sinceMs = this.#options.nowMs() - LOSS_WINDOW_MS;
    return this.#lostAtMs.filter((atMs) => atMs > sinceMs);
  }

  /**
   * Queues a frame, or drops it if it does not fit in the send queue. `encode` is not called if the queue is
   * already full.
   */
  send(encode: () => EncodedFrame): void {
    if (this.#isClosed) return;
    if (this.#queue.isFull || !this.#queue.push(encode())) this.#reportFull();
    else this.#flushSoon();
  }

  /** Enforces the connection's timeouts, and sends a ping if one is due. Called every `tickMs`. */
  tick(): void {
    const connection = this.#connection;
    if (connection === null) return;
    const { timings, nowMs } = this.#options;
    const now = nowMs();
    const idleMs = this.#isIdle ? (IDLE_PINGS - 1) * timings.pingMs : 0;
    if (!this.#isConnected) {
      if (now - this.#attemptMs >= timings.connectMs) connection.fail(new Error("no connection in time"));
    } else if (now - this.#heardMs >= timings.silenceMs + idleMs) {
      connection.fail(new Error("nothing was heard in time"));
    } else if (!this.#isUp && now - this.#attemptMs >= timings.connectMs + timings.handshakeMs) {
      connection.fail(new Error("the handshake did not end in time"));
    } else if (this.#isUp && now - this.#wroteMs >= timings.pingMs + idleMs && connection.isIdle) {
      // Nothing has been sent to the peer for a while, so note the time and ping it. A busy connection is not
      // pinged: the ping would wait behind the data, and the peer answers data with pongs anyway.
      this.#wroteMs = now;
      connection.write(PING);
    }
  }

  /** Closes the link and discards its queued frames. Resolves once the socket has closed. */
  close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelRetry?.();
    this.#queue.clear();
    const connection = this.#connection;
    if (connection === null) return Promise.resolve();
    return new Promise((resolve) => {
      this.#onClosed = resolve;
      connection.fail(new Error("this node closed the link"));
    });
  }

  #dial(): void {
    const { lane, peer, self, nowMs, resolve } = this.#options;
    this.#cancelRetry = null;
    this.#attemptMs = nowMs();
    this.#isRefused = false;
    this.#wasProbe = false;
    this.#address = this.#nextAddress();
    const target = parseAddress(this.#address);
    if (target === null) {
      this.#options.onWarning(
        { peer, address: this.#address },
        "the address of a peer is not of the form host:port",
      );
      this.#lost(false);
      return;
    }
    const tcp = connectToPeer(target.host, target.port, resolve);
    this.#isTls = self().hasTls === true && !this.#triesPlain;
    const socket = this.#isTls ? dialTls(tcp) : tcp;
    tcp.once("connect", () => this.#connected());
    socket.once(this.#isTls ? "secureConnect" : "connect", () => {
      this.#heard();
      this.#handshake = new DialerHandshake({ ...self(), binding: bindingOf(socket) }, peer, lane);
      this.#connection?.write(encodeLinkFrame(WireKind.Hello, this.#handshake.hello));
    });
    this.#connection = new PeerConnection(socket, {
      onHeard: () => this.#heard(),
      onFrame: (frame) => this.#receive(frame),
      onDrain: () => this.#drained(),
      onClose: (reason) => this.#gone(reason),
    });
  }

  /**
   * Returns the address to dial: the previous one if it worked, and otherwise the next in the list. A stale
   * address is harmless, because the handshake verifies the peer's identity.
   */
  #nextAddress(): string {
    const addresses = this.#options.addresses();
    const last = addresses.indexOf(this.#address);
    return addresses[this.#wasThere || this.#triesPlain ? last : last + 1] ?? addresses[0] ?? "";
  }

  #connected(): void {
    this.#isConnected = true;
    this.#heardMs = this.#options.nowMs();
  }

  #heard(): void {
    this.#heardMs = this.#options.nowMs();
    this.#isIdle = this.#isUp && this.#options.lane !== "control";
    if (this.#isUp) this.#options.onHeard();
  }

  /** Handles an incoming handshake message or pong. Throws `peer_frame` for an unexpected frame. */
  #receive({ kind, content }: WireFrame): void {
    if (this.#isUp && kind === WireKind.Pong) return;
    const handshake = this.#handshake;
    if (handshake === null || this.#isUp) throw malformedFrame(`kind ${kind} on a link that only sends`);
    if (kind === WireKind.Challenge && this.#acceptor === null) {
      const response = handshake.respond(content);
      if (response === null || isTooOld(response.peer)) {
        const code = response === null ? "peer_unauthorized" : "peer_version";
        this.#refused({ code, text: refusalText(code) });
        return;
      }
      if (response.hasTls && this.#triesPlain) {
        this.#connection?.fail(
          new Error("the peer has TLS, but something on the way does not let it through"),
        );
        return;
      }
      this.#acceptor = response.peer;
      this.#connection?.write(encodeLinkFrame(WireKind.Proof, response.proof));
    } else if (kind === WireKind.Verdict && this.#acceptor !== null) {
      const refusal = handshake.verdict(content);
      if (isProbe(this.#options.self(), this.#acceptor)) this.#probed(this.#acceptor, refusal?.code ?? null);
      else if (refusal === null) this.#welcomed(this.#acceptor);
      else if (refusal.code === "wrong_node_id" && isReplacementId(this.#acceptor.id, this.#options.peer))
        this.#connection?.fail(new Error(`node ${this.#acceptor.id} is replacing it`));
      else this.#refused(refusal);
    } else throw malformedFrame(`kind ${kind} in a handshake`);
  }

  /**
   * Closes the connection because this node or its peer has an empty data directory, and so runs no Raft
   * yet. The link keeps reconnecting, to notice when that changes.
   */
  #probed(peer: ProcessIdentity, refusal: HandshakeRefusalCode | null): void {
    this.#wasProbe = true;
    this.#connection?.fail(new Error("an empty node runs no Raft"));
    this.#options.onProbed({ to: this.#options.peer, address: this.#address, peer, refusal });
  }

  #refused(refusal: Refusal): void {
    this.#isRefused = true;
    this.#connection?.fail(new Error(refusal.text));
    this.#options.onRefused(refusal);
  }

  /**
   * Completes the handshake after the remote node has accepted this one. Verifies that the remote node is the
   * expected member, and then starts sending.
   */
  #welcomed(acceptor: ProcessIdentity): void {
    const { peer, admit, lane, onWarning, onMet } = this.#options;
    const objection = acceptor.id === peer ? admit(acceptor) : "wrong_node_id";
    if (objection !== null) {
      this.#isRefused = true;
      this.#connection?.fail(new Error(refusalText(objection)));
      onWarning(
        { peer, lane, code: objection },
        "the node at a peer's address is not the expected member; check the peer addresses",
      );
      return;
    }
    this.#isUp = true;
    this.#upMs = this.#options.nowMs();
    this.#options.onHeard();
    onMet(acceptor);
    this.#flushSoon();
  }

  #gone(reason: Error): void {
    const { peer, lane, onWarning, nowMs, timings } = this.#options;
    const wasUp = this.#isUp;
    if (wasUp && nowMs() - this.#upMs >= timings.silenceMs) this.#failures = 0;
    // Connect without TLS next time if the peer hung up during the TLS handshake, because it may have no
    // cluster secret. Only socket errors have a `code`, so the last test keeps this node's own timeout from
    // counting as a hang-up.
    this.#triesPlain = this.#isTls && this.#isConnected && this.#handshake === null && "code" in reason;
    this.#connection = null;
    this.#handshake = null;
    this.#acceptor = null;
    this.#isConnected = false;
    this.#isUp = false;
    this.#isIdle = false;
    this.#awaitsDrain = false;
    if (this.#isClosed) this.#onClosed?.();
    else {
      if (wasUp)
        onWarning(
          { peer, lane, reason: reason.message },
          "the link to a peer is lost; the node connects again",
        );
      else if (!this.#wasProbe) this.#reportFailure(reason);
      this.#lost(wasUp);
    }
  }

  /** Handles a failed attempt or a lost connection: discards the queued frames and schedules a reconnect. */
  #lost(wasUp: boolean): void {
    const { onUnreachable, ticker, nowMs, timings } = this.#options;
    // Work out which side closed the connection. This node gives up on a connection after `silenceMs` without
    // incoming data. If data arrived more recently than that, assume that the peer closed it.
    const hasHungUp = wasUp && nowMs() - this.#heardMs < timings.silenceMs;
    this.#wasThere = wasUp;
    if (wasUp) this.#lostAtMs = [...this.#recentLossTimes(), nowMs()];
    this.#isFullReported = false;
    if (this.#queue.clear() || wasUp) onUnreachable(hasHungUp);
    this.#cancelRetry = ticker.after(this.#retryDelayMs(), () => this.#dial());
    this.#failures += 1;
  }

  /**
   * Logs a warning after repeated failures to connect to the peer. Of the three connections to a peer, only
   * the one for heartbeats ("control") logs it, to avoid duplicates. The warning is not repeated until a
   * connection has succeeded and stayed up for a while.
   */
  #reportFailure(reason: Error): void {
    const { peer, lane, onWarning } = this.#options;
    if (lane !== "control" || this.#isRefused || this.#failures !== FAILURES_BEFORE_WARNING) return;
    onWarning(
      { peer, address: this.#address, reason: reason.message },
      "a peer cannot be reached; the node keeps trying to connect",
    );
  }

  /**
   * Returns the delay before reconnecting, using exponential backoff with jitter. The duration of the failed
   * attempt counts towards the delay, so that a slow failure does not add to the wait.
   */
  #retryDelayMs(): number {
    const { timings, random, nowMs } = this.#options;
    const { backoffMinMs, backoffMaxMs, refusedMinMs, refusedMaxMs } = timings;
    if (this.#isRefused) return refusedMinMs + random() * (refusedMaxMs - refusedMinMs);
    const chance = 1 - random() / 2;
    const intervalMs = Math.min(backoffMaxMs, backoffMinMs * 2 ** Math.min(this.#failures, 16)) * chance;
    return Math.max(backoffMinMs * chance, intervalMs - (nowMs() - this.#attemptMs));
  }

  /**
   * Schedules a flush of the send queue in a microtask, so that frames queued together are sent in one write.
   */
  #flushSoon(): void {
    if (this.#flushIsDue || !this.#isUp || this.#awaitsDrain) return;
    this.#flushIsDue = true;
    // A promise is cheaper than `queueMicrotask`, which creates an `AsyncResource` for each call.
    void Promise.resolve().then(() => {
      this.#flushIsDue = false;
      this.#flush();
    });
  }

  #flush(): void {
    while (this.#isUp && !this.#awaitsDrain && !this.#queue.isEmpty) {
      this.#wroteMs = this.#options.nowMs();
      // An idle connection is pinged rarely, so the peer's last pong may be old. Reset that time when sending
      // resumes, so that the peer is not mistaken for unresponsive.
      if (this.#isIdle) this.#heardMs = this.#wroteMs;
      this.#isIdle = false;
      this.#awaitsDrain = this.#connection?.write(...this.#queue.take(WRITE_BYTES)) === false;
    }
    if (this.#queue.isEmpty) this.#isFullReported = false;
  }

  #drained(): void {
    this.#awaitsDrain = false;
    this.#flush();
  }

  /** Reports that the send queue is full. It is not reported again until the queue has been empty. */
  #reportFull(): void {
    if (this.#isFullReported) return;
    this.#isFullReported = true;
    const { peer, lane, onWarning, onUnreachable } = this.#options;
    if (this.#isUp)
      onWarning(
        { peer, lane },
        "the send queue to a peer is full; Raft messages are dropped and sent again later",
      );
    onUnreachable(false);
  }
}
