/**
 * One end of the connection between an edge and its member: the peers' frames and calls on a stream of bytes. A link that
 * has heard nothing for long closes itself.
 */
import { Calls } from "../../../cluster/calls.js";
import {
  BODY_BYTES_MAX,
  decodeFrame,
  encodeFrame,
  encodeLinkFrame,
  FrameDecoder,
  parseFacts,
  type WireFrame,
  WireKind,
} from "../../../cluster/transport/frame-codec.js";
import { isMalformedFrame } from "../../../cluster/transport/peer-connection.js";
import type { CallParams } from "../../../cluster/transport/transport.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import type { Notice } from "./protocol.js";

/** Port: a connection whose other end has proved that it belongs to the cluster. Bytes arrive in order, or it closes. */
export interface FeedSocket {
  /** Called once, in the turn in which the socket is handed over or soon after; no bytes are lost before. */
  listen(events: {
    onData(chunk: Uint8Array): void;
    /** `queuedBytes` has fallen to 0 after it was large. */
    onDrain(): void;
    onClose(reason: string): void;
  }): void;
  /** The parts do not change afterwards. */
  write(parts: readonly Uint8Array[]): void;
  readonly queuedBytes: number;
  /** Leaves further bytes with the sender. Some may still arrive. */
  pause?(): void;
  resume?(): void;
  /** Tries to send what is queued, and closes. */
  close(): void;
}

export interface FeedLimits {
  /** How often each side says that it is there. */
  readonly beatMs: number;
  /** An edge takes another member after so many beats without a byte. */
  readonly memberSilenceBeats: number;
  /** A member stops vouching for an edge after so many. */
  readonly edgeSilenceBeats: number;
  /** Above this many queued bytes a member stops sending entries, and later reads them from its log. */
  readonly queueBytesMax: number;
  /** How long a call waits for its answer, and a read for a member. */
  readonly patienceMs: number;
  /** An edge's newest messages in memory. */
  readonly recentBytesMax: number;
}

export interface LinkOptions {
  readonly socket: FeedSocket;
  readonly clock: Clock;
  readonly limits: FeedLimits;
  readonly silenceBeats: number;
  readonly onNotice: (notice: Notice) => void;
  /** A proposal, entries, records or floors. */
  readonly onFrame: (frame: WireFrame) => void;
  readonly onBeat: () => void;
  readonly onDrain?: () => void;
  /** Called once, also after `close`. */
  readonly onClose: (reason: string) => void;
}

/** A call's answer: small facts, and bytes for messages or a long text. */
export type Answer = Awaited<ReturnType<Calls["call"]>>;

/** `Calls` is made for many peers, and a link has one. */
const OTHER_END = "at the other end";

export class Link {
  /** The other end may be silent for so many beats longer. */
  excusedBeats = 0;
  readonly #options: LinkOptions;
  readonly #calls: Calls;
  readonly #decoder = new FrameDecoder(BODY_BYTES_MAX);
  #cancelBeats: Cancel;
  #beatMs: number;
  /** Beats are counted, not time, so that a pause of this process is not taken for the other's silence. */
  #silentBeats = 0;
  #isOpen = true;
  #isResting = false;

  constructor(options: LinkOptions) {
    const { socket, clock, limits } = options;
    this.#options = options;
    this.#calls = new Calls({
      group: 0,
      lastCall: 0,
      send: (_to, frame) => this.write(encodeFrame(frame).parts),
      after: (delayMs, task) => clock.after(delayMs, task),
    });
    this.#beatMs = limits.beatMs;
    this.#cancelBeats = clock.every(limits.beatMs, () => this.#beat());
    socket.listen({
      onData: (chunk) => this.#read(chunk),
      onDrain: () => this.#isOpen && options.onDrain?.(),
      onClose: (reason) => this.close(reason),
    });
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  get hasRoom(): boolean {
    return this.#options.socket.queuedBytes < this.#options.limits.queueBytesMax;
  }

  /** Both ends must use the same period, or one would take the other for dead. */
  beatEvery(beatMs: number): void {
    if (beatMs === this.#beatMs || !this.#isOpen) return;
    this.#beatMs = beatMs;
    this.#cancelBeats();
    this.#cancelBeats = this.#options.clock.every(beatMs, () => this.#beat());
  }

  write(parts: readonly Uint8Array[]): void {
    if (this.#isOpen) this.#options.socket.write(parts);
  }

  tell(notice: Notice): void {
    this.write([encodeLinkFrame(WireKind.Notice, Buffer.from(JSON.stringify(notice)))]);
  }

  /** Rejects with a `ClusterError`: `shutdown` when the link closes, `call_timeout`, or that of the other side. */
  call(
    method: string,
    params: CallParams = {},
    timeoutMs = this.#options.limits.patienceMs,
  ): Promise<Answer> {
    return this.#calls.call(OTHER_END, method, params, { timeoutMs });
  }

  handle(method: string, handler: (params: CallParams) => Promise<Partial<Answer>>): void {
    this.#calls.handle(method, (_from, params) => handler(params));
  }

  /** Takes no further frame until `work` has run in a later turn. It does not run if the link closes first. */
  restBefore(work: () => void): void {
    const { socket, clock } = this.#options;
    this.#isResting = true;
    socket.pause?.();
    clock.soon(() => {
      this.#isResting = false;
      if (this.#isOpen) work();
      this.#takeFrames();
      if (!this.#isResting) socket.resume?.();
    });
  }

  close(reason: string): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#cancelBeats();
    this.#calls.stop();
    this.#options.socket.close();
    this.#options.onClose(reason);
  }

  #beat(): void {
    const { silenceBeats, onBeat } = this.#options;
    this.#silentBeats += 1;
    if (this.#silentBeats > silenceBeats + this.excusedBeats)
      this.close(`it was silent for ${(this.#silentBeats - 1) * this.#beatMs} ms`);
    else onBeat();
  }

  #read(chunk: Uint8Array): void {
    if (!this.#isOpen) return;
    this.#decoder.push(chunk);
    this.#takeFrames();
  }

  #takeFrames(): void {
    this.#silentBeats = 0;
    try {
      while (this.#isOpen && !this.#isResting) {
        const frame = this.#decoder.next();
        if (frame === null) return;
        this.#take(frame);
      }
    } catch (error) {
      if (!isMalformedFrame(error)) throw error;
      this.close("it sent a malformed frame");
    }
  }

  #take(wire: WireFrame): void {
    const frame =
      wire.kind === WireKind.Request || wire.kind === WireKind.Response ? decodeFrame(wire) : null;
    if (frame?.kind === "request" || frame?.kind === "response") this.#calls.receive(OTHER_END, frame);
    else if (wire.kind !== WireKind.Notice) this.#options.onFrame(wire);
    else this.#options.onNotice(parseFacts(wire.content.toString("utf8")) as unknown as Notice);
  }
}
