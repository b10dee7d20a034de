/**
 * The dialing side of one lane to one peer: connects, proves itself, sends its queue, and begins anew whenever the connection is
 * lost or silent. Frames only go out here; only handshake steps and pongs come in.
 *
 * A frame sent while there is no connection waits for the attempt under way (or the next) and is dropped when that fails: it would be
 * stale, and Raft and the callers of requests retry.
 */

import type { NodeId, Timers } from "../base/types.js";
import {
  type EncodedFrame,
  encodeLinkFrame,
  malformedFrame,
  type WireFrame,
  WireKind,
} from "./frame-codec.js";
import {
  type Admit,
  DialerHandshake,
  type HandshakeSelf,
  type PeerIdentity,
  type RefusalCode,
  refusalText,
} from "./handshake.js";
import { PeerConnection } from "./peer-connection.js";
import { connectToPeer, parseAddress, type Resolve } from "./peer-sockets.js";
import { bindingOf, dialTls } from "./peer-tls.js";
import { SendQueue } from "./send-queue.js";
import { LANE_BYTES_MAX, type TransportTimings } from "./timings.js";
import type { Lane } from "./transport.js";

/** Given to the socket at one go; the rest waits here, where it can still be dropped. */
const WRITE_BYTES = 1024 * 1024;

/** Failed attempts before the one warning: some hundred milliseconds, more than a restarting peer needs to listen. */
const FAILURES_TOLD = 6;

/** A lane without data is pinged after so many times `pingMs`. The control lane alone keeps the peer known as alive. */
const IDLE_PINGS = 5;
const PING = encodeLinkFrame(WireKind.Ping, new Uint8Array(0));

export interface PeerLinkOptions {
  readonly peer: NodeId;
  /** Each `host:port` where the peer may be now, the likeliest first. */
  readonly addresses: () => readonly string[];
  readonly lane: Lane;
  readonly resolve: Resolve;
  /** This node as it is now. */
  readonly self: () => HandshakeSelf;
  readonly admit: Admit;
  readonly ticker: Timers;
  /** Monotonic, without the time that this node itself stood still. */
  readonly nowMs: () => number;
  readonly random: () => number;
  readonly timings: TransportTimings;
  /** Frames to the peer may have been lost. */
  readonly onUnreachable: (hasHungUp: boolean) => void;
  readonly onHeard: () => void;
  readonly onMet: (peer: PeerIdentity) => void;
  readonly onRefused: (code: RefusalCode, text: string) => void;
  readonly onWarning: (facts: Readonly<Record<string, unknown>>, text: string) => void;
}

export class PeerLink {
  readonly #options: PeerLinkOptions;
  readonly #queue: SendQueue;
  /** The address dialled last, and whether the link came up there. */
  #address = "";
  #wasThere = false;
  #connection: PeerConnection | null = null;
  #handshake: DialerHandshake | null = null;
  /** The acceptor's proven identity, known before its verdict. */
  #acceptor: PeerIdentity | null = null;
  #isConnected = false;
  #isTls = false;
  /** The peer hung up on TLS, as a release without it does: one plain attempt follows at the same address. */
  #triesPlain = false;
  #isUp = false;
  #isRefused = false;
  #awaitsDrain = false;
  #flushIsDue = false;
  #fullIsTold = false;
  #failures = 0;
  #attemptMs = 0;
  #upMs = 0;
  #heardMs = 0;
  #wroteMs = 0;
  /** Not the control lane, and no data have left since the last pong. */
  #isIdle = false;
  #cancelRetry: (() => void) | null = null;
  #onClosed: (() => void) | null = null;
  #isClosed = false;

  /** Dials at once. */
  constructor(options: PeerLinkOptions) {
    this.#options = options;
    this.#queue = new SendQueue(LANE_BYTES_MAX[options.lane]);
    this.#dial();
  }

  /** Queues a frame; when the lane is full it is dropped, and not even encoded if that is clear before. */
  send(encode: () => EncodedFrame): void {
    if (this.#isClosed) return;
    if (this.#queue.isFull || !this.#queue.push(encode())) this.#tellFull();
    else this.#flushSoon();
  }

  /** Looks at deadlines; called every `tickMs`. */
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
      // Behind data a ping would only arrive late; data are answered by pongs too.
      this.#wroteMs = now;
      connection.write(PING);
    }
  }

  /** Drops the queue; resolves when the socket is gone. */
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

  /** Keeps an address that worked, else tries each in turn; the handshake verifies the peer's identity. */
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

  /** One step of the handshake, or a pong. Throws `peer_frame` for a frame out of turn. */
  #receive({ kind, content }: WireFrame): void {
    if (this.#isUp && kind === WireKind.Pong) return;
    const handshake = this.#handshake;
    if (handshake === null || this.#isUp) throw malformedFrame(`kind ${kind} on a link that only sends`);
    if (kind === WireKind.Challenge && this.#acceptor === null) {
      const answer = handshake.answer(content);
      if (answer === null) {
        this.#refused("peer_unauthorized", refusalText("peer_unauthorized"));
        return;
      }
      if (answer.hasTls && this.#triesPlain) {
        this.#connection?.fail(
          new Error("the peer has TLS, but something on the way does not let it through"),
        );
        return;
      }
      this.#acceptor = answer.peer;
      this.#connection?.write(encodeLinkFrame(WireKind.Proof, answer.proof));
    } else if (kind === WireKind.Verdict && this.#acceptor !== null) {
      const refusal = handshake.verdict(content);
      if (refusal === null) this.#welcomed(this.#acceptor);
      else this.#refused(refusal.code, refusal.text);
    } else throw malformedFrame(`kind ${kind} in a handshake`);
  }

  #refused(code: RefusalCode, text: string): void {
    this.#isRefused = true;
    this.#connection?.fail(new Error(text));
    this.#options.onRefused(code, text);
  }

  /** The acceptor admitted this node; now this node checks the acceptor's membership. */
  #welcomed(acceptor: PeerIdentity): void {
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
    if (this.#triesPlain)
      onWarning({ peer }, "the link to a peer is not encrypted until that peer is upgraded");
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
    // An error of the socket has a code; a deadline of this node has none.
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
      else this.#tellFailure(reason);
      this.#lost(wasUp);
    }
  }

  /** The attempt failed or the connection is lost: drops the queue and tries again later. */
  #lost(wasUp: boolean): void {
    const { onUnreachable, ticker, nowMs, timings } = this.#options;
    // Otherwise this side gave the link up for its silence.
    const hasHungUp = wasUp && nowMs() - this.#heardMs < timings.silenceMs;
    this.#wasThere = wasUp;
    this.#fullIsTold = false;
    if (this.#queue.clear() || wasUp) onUnreachable(hasHungUp);
    this.#cancelRetry = ticker.after(this.#retryDelayMs(), () => this.#dial());
    this.#failures += 1;
  }

  /** Warns for one lane only, and not again until the link has held for a while. */
  #tellFailure(reason: Error): void {
    const { peer, lane, onWarning } = this.#options;
    if (lane !== "control" || this.#isRefused || this.#failures !== FAILURES_TOLD) return;
    onWarning(
      { peer, address: this.#address, reason: reason.message },
      "a peer cannot be reached; the node keeps trying to connect",
    );
  }

  /** Counted from the beginning of the attempt that failed, so that a slow failure is not waited for twice. */
  #retryDelayMs(): number {
    const { timings, random, nowMs } = this.#options;
    const { backoffMinMs, backoffMaxMs, refusedMinMs, refusedMaxMs } = timings;
    if (this.#isRefused) return refusedMinMs + random() * (refusedMaxMs - refusedMinMs);
    const chance = 1 - random() / 2;
    const intervalMs = Math.min(backoffMaxMs, backoffMinMs * 2 ** Math.min(this.#failures, 16)) * chance;
    return Math.max(backoffMinMs * chance, intervalMs - (nowMs() - this.#attemptMs));
  }

  /** Frames sent in the same turn leave in one write. */
  #flushSoon(): void {
    if (this.#flushIsDue || !this.#isUp || this.#awaitsDrain) return;
    this.#flushIsDue = true;
    // Cheaper than `queueMicrotask`, which makes an AsyncResource for each call.
    void Promise.resolve().then(() => {
      this.#flushIsDue = false;
      this.#flush();
    });
  }

  #flush(): void {
    while (this.#isUp && !this.#awaitsDrain && !this.#queue.isEmpty) {
      this.#wroteMs = this.#options.nowMs();
      // The silence of an idle lane counts from its first data.
      if (this.#isIdle) this.#heardMs = this.#wroteMs;
      this.#isIdle = false;
      this.#awaitsDrain = this.#connection?.write(...this.#queue.take(WRITE_BYTES)) === false;
    }
    if (this.#queue.isEmpty) this.#fullIsTold = false;
  }

  #drained(): void {
    this.#awaitsDrain = false;
    this.#flush();
  }

  /** Reports once, until the lane has been empty again. */
  #tellFull(): void {
    if (this.#fullIsTold) return;
    this.#fullIsTold = true;
    const { peer, lane, onWarning, onUnreachable } = this.#options;
    if (this.#isUp)
      onWarning(
        { peer, lane },
        "the send queue to a peer is full; Raft messages are dropped and sent again later",
      );
    onUnreachable(false);
  }
}
