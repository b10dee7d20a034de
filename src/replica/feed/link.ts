/**
 * One end of the connection between a Raft member and an edge server that replicates from it. It carries
 * frames and RPCs in the format that Raft peers use, over a byte stream. It closes itself if it receives
 * nothing for too long.
 */
import { Calls } from "../../../cluster/calls.ts";
import {
  BODY_BYTES_MAX,
  decodeFrame,
  encodeFrame,
  FrameDecoder,
  parseFrameJson,
  type WireFrame,
  WireKind,
} from "../../../cluster/transport/frame-codec.ts";
import { isMalformedFrame } from "../../../cluster/transport/peer-connection.ts";
import type { CallParams } from "../../../cluster/transport/transport.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import { type Notice, noticeFrame } from "./protocol.ts";

/**
 * A connection whose other end has been authenticated as part of the cluster. It either delivers bytes in
 * order or closes.
 */
export interface FeedSocket {
  /**
   * Registers the event handlers. Call this once, as soon as the socket is handed over. No bytes are lost
   * before the call.
   */
  listen(events: {
    onData(chunk: Uint8Array): void;
    /** Called when a large send queue has drained, so that `queuedBytes` is 0. */
    onDrain(): void;
    onClose(reason: string): void;
  }): void;
  /** Queues bytes for sending. The caller must not modify `parts` afterwards. */
  write(parts: readonly Uint8Array[]): void;
  readonly queuedBytes: number;
  /** Stops reading, to apply backpressure to the sender. Some data may still arrive. */
  pause?(): void;
  resume?(): void;
  /** Tries to send what is queued, and closes. */
  close(): void;
}

export interface FeedLimits {
  /** The interval at which an edge and its member send each other heartbeats. */
  readonly beatMs: number;
  /**
   * An edge server switches to another Raft member after hearing nothing from its current one for this many
   * heartbeat intervals.
   */
  readonly memberSilenceBeats: number;
  /**
   * A Raft member disconnects an edge server after hearing nothing from it for this many heartbeat intervals.
   * It then no longer tells the leader that the edge server is alive.
   */
  readonly edgeSilenceBeats: number;
  /**
   * The number of unsent bytes at which a node stops forwarding log entries to a slow edge server. The
   * skipped entries are sent later, from the Raft log.
   */
  readonly queueBytesMax: number;
  /**
   * The timeout for RPCs between an edge server and a Raft member. An edge server that needs to read stored
   * messages also waits this long for a member to become reachable.
   */
  readonly timeoutMs: number;
  /** The maximum size of an edge server's in-memory cache of recent messages. */
  readonly recentBytesMax: number;
}

export interface LinkOptions {
  readonly socket: FeedSocket;
  readonly clock: Clock;
  readonly limits: FeedLimits;
  readonly silenceBeats: number;
  readonly onNotice: (notice: Notice) => void;
  /**
   * Called for each binary frame from the other end. An edge server sends Raft proposals. A member sends log
   * entries, parts of a state snapshot, and updates on what retention has deleted.
   */
  readonly onFrame: (frame: WireFrame) => void;
  readonly onBeat: () => void;
  readonly onDrain?: () => void;
  /** Called exactly once when the link closes, even if it was closed locally with `close`. */
  readonly onClose: (reason: string) => void;
}

/** The response to an RPC: small JSON fields, plus bytes for messages or long text. */
export type LinkResponse = Awaited<ReturnType<Calls["call"]>>;

/** A placeholder peer id. `Calls` addresses peers by id, but a link has only one peer. */
const OTHER_END = "at the other end";

export class Link {
  /**
   * Extends this connection's heartbeat timeout by this many intervals. The member raises it when sending a
   * snapshot, because an edge server sends no heartbeats while loading one.
   */
  excusedBeats = 0;
  readonly #options: LinkOptions;
  readonly #calls: Calls;
  readonly #decoder = new FrameDecoder(BODY_BYTES_MAX);
  #cancelBeats: Cancel;
  #beatMs: number;
  /**
   * The number of heartbeat intervals since data was last received. Counting intervals instead of time keeps
   * a stall of this process from being mistaken for silence of the other end.
   */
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

  get hasCapacity(): boolean {
    return this.#options.socket.queuedBytes < this.#options.limits.queueBytesMax;
  }

  /**
   * Changes the heartbeat interval. Both ends must use the same interval, or one would consider the other
   * dead.
   */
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
    this.write([noticeFrame(notice)]);
  }

  /**
   * Sends an RPC to the other end. Rejects with a `ClusterError`: `shutdown` if the link closes,
   * `call_timeout`, or the remote handler's error.
   */
  call(
    method: string,
    params: CallParams = {},
    timeoutMs = this.#options.limits.timeoutMs,
  ): Promise<LinkResponse> {
    return this.#calls.call(OTHER_END, method, params, { timeoutMs });
  }

  handle(method: string, handler: (params: CallParams) => Promise<Partial<LinkResponse>>): void {
    this.#calls.handle(method, (_from, params) => handler(params));
  }

  /**
   * Pauses reading frames, runs `work` in a later event loop turn, and then resumes. `work` is skipped if the
   * link closes first.
   */
  yieldBefore(work: () => void): void {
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

  /** Whether nothing was received for two whole heartbeat intervals. One heartbeat may simply be late. */
  get isSilent(): boolean {
    return this.#silentBeats > 2;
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
    else this.#options.onNotice(parseFrameJson(wire.content.toString("utf8")) as unknown as Notice);
  }
}
