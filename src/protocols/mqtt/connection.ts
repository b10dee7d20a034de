/**
 * An MQTT connection over a socket or WebSocket. It passes incoming packets to a `PacketHandler`, batches
 * responses, pauses reading, and closes the stream. It does not deal with topics or sessions.
 */

import { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { beginPiece, notePiece } from "../../../common/job-notes.ts";
import { FatalError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { ProtocolMetrics } from "../../base/runtime/metrics.ts";
import { BUFFERS_FULL, BufferAccount, type BufferBudget } from "../buffer-budget.ts";
import { connectionLost, type DisconnectReason, STOPPING } from "../connection-log.ts";
import type { Channel, LayeredStream } from "../listen/channel.ts";
import { SendQueue, type SendQueueOptions } from "../send-queue.ts";
import { SMALL_TRANSFER_BYTES } from "../transfer-queue.ts";
import { type FrameHandler, Framer } from "./packets/framer.ts";
import { PacketType, packetType } from "./packets/protocol.ts";
import type { Reason } from "./packets/reason-codes.ts";
import {
  type MqttRefusal,
  type MqttRefusalCode,
  PacketRefused,
  preferredReasonOf,
} from "./packets/refusal.ts";
import type { ReplyFlusher } from "./reply-flusher.ts";
import { forwardEvents, type StreamListener } from "./stream-events.ts";
import type { Traffic } from "./sys/sys-topics.ts";

/**
 * While at least this many bytes of a packet are still missing, each received chunk resets the keep-alive
 * timeout. On a slow network, a packet may take longer than that timeout, and the client cannot ping in the
 * middle of it.
 */
const PROGRESS_BYTES_MIN = 1_000;

const CLOSED: DisconnectReason = {
  code: "connection_lost",
  detail: "the connection was closed without DISCONNECT",
};

/**
 * Reasons to pause reading, as bits that are set and cleared independently. A pause takes effect after the
 * current packet, even in the middle of a chunk.
 */
export const Pause = {
  /** Reading is paused because too many of the client's publishes are waiting for commit. */
  Publishes: 1,
  /** Reading is paused because the client uses more than its share of a busy node, and waits for its turn. */
  Turn: 2,
  /** Reading is paused because the client is not reading the server's responses. */
  Replies: 4,
  /** Reading is paused because the MQTT server is stopping. */
  Stopping: 8,
  /** Reading is paused after CONNECT until the session is open (MQTT 5.0, 3.1.4). */
  Opening: 16,
  /**
   * Reading is paused because too many of the client's SUBSCRIBE and UNSUBSCRIBE packets are waiting for
   * commit.
   */
  Subscriptions: 32,
  /** Reading is paused after a slow subscription change, so that other clients get CPU time. */
  Cooldown: 64,
  /** Reading is paused because the queue of rate-limited publishes is full. */
  Rate: 128,
  /**
   * Reading is paused because a SUBSCRIBE or UNSUBSCRIBE has to wait. Either the server is already handling
   * too many topic filters, or it is checking the user's subscription quota with the node's other processes.
   */
  Capacity: 256,
  /**
   * Reading is paused while the store is searched for the start of the history that a SUBSCRIBE requested.
   */
  Search: 512,
  /** Reading is paused in the middle of a large packet, until memory is reserved for it. */
  Upload: 1024,
} as const;
export type Pause = (typeof Pause)[keyof typeof Pause];

/** Handles the packets of a connection: a `Handshake` until CONNACK, then a `Client`. */
export interface PacketHandler extends FrameHandler {
  /** Whether the connection has no commands waiting for commit. */
  readonly isIdle: boolean;
  /** Calls `close` once the publishes that the handler has queued are submitted. */
  closeAfterQueue?(close: () => void): void;
  /** Called when the MQTT server begins to stop. */
  stopping?(): void;
  /** Whether `discarded` should be called for each PUBLISH that is still unread when the connection closes. */
  readonly countsDiscarded?: boolean;
  discarded?(): void;
  /** Called with each received chunk, before its packets are handled. */
  beforeRead?(chunk: Buffer): void;
  /** Called once after all packets in a received chunk have been handled. */
  afterRead?(): void;
  /** Called when another part of a long, incomplete packet has arrived. */
  progressed?(): void;
  /** Called while a large packet is buffered, with its whole size and the number of bytes that have just arrived. */
  gathered?(packetBytes: number, receivedBytes: number, isComplete: boolean): void;
  /**
   * Lets the handler acknowledge the client's packets that the cluster has committed or rejected. The handler
   * requests this call with `Connection.wake`.
   */
  flush?(): void;
  /** Called when the stream's write buffer has drained. */
  drained?(): void;
  /** Returns the packet that tells the client why the connection is closing, or `null` to send none. */
  lastPacket(refusal: MqttRefusal): Buffer | null;
  /** Called once when the connection closes. Responses queued during the call are still sent. */
  ended(departure: DisconnectReason): void;
}

/** The dependencies that all connections of an MQTT server share. */
export interface ConnectionContext {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Pick<ProtocolMetrics, "refused">;
  readonly traffic: Traffic;
  readonly flusher: ReplyFlusher;
  readonly buffers: BufferBudget;
}

export interface MqttConnectionOptions {
  readonly context: ConnectionContext;
  readonly stream: Duplex & Partial<LayeredStream>;
  /** The client's `host:port`. */
  readonly address: string;
  readonly channel: Channel;
  readonly createHandler: (connection: Connection) => PacketHandler;
  /** Called once, when the stream has closed and all its packets are handled. */
  readonly onGone: (connection: Connection) => void;
}

export class Connection implements StreamListener, SendQueueOptions {
  readonly address: string;
  readonly channel: Channel;
  readonly account: BufferAccount = new BufferAccount(this);
  readonly stream: MqttConnectionOptions["stream"];
  readonly #context: ConnectionContext;
  readonly #output: SendQueue;
  readonly #framer: Framer;
  readonly #onGone: (connection: Connection) => void;
  #handler: PacketHandler;
  #isOpen = true;
  #isClosing = false;
  #isGone = false;
  /** Whether the client has closed its side of the connection. */
  #hasInputEnded = false;
  #pauses = 0;
  /**
   * The queued responses. They are written after the current chunk of input is handled, or by the next flush.
   */
  #replies: Buffer[] | null = null;
  #isReading = false;
  /** Whether the handler's `flush` is running. Its responses are written right afterwards. */
  #isFlushing = false;
  #isFlushAsked = false;
  /**
   * The bytes of responses, such as PUBACK and PINGRESP, buffered since the socket last drained. Reading
   * pauses if the client leaves too many unread.
   */
  #replyBytes = 0;
  /** The number of buffered input bytes that currently count towards the node's buffer limit. */
  #inputBytes = 0;

  constructor({ context, stream, address, channel, createHandler, onGone }: MqttConnectionOptions) {
    this.#context = context;
    this.address = address;
    this.channel = channel;
    this.stream = stream;
    this.#onGone = onGone;
    this.#output = new SendQueue(this);
    this.#handler = createHandler(this);
    this.#framer = new Framer(this.#handler);
    forwardEvents(stream, this);
  }

  get budget(): BufferBudget {
    return this.#context.buffers;
  }

  get isEncrypted(): boolean {
    return this.channel.isEncrypted;
  }

  /** The client's address without the port. */
  get host(): string {
    return this.address.replace(/:\d+$/, "");
  }

  /** The TCP or TLS socket that carries the connection, directly or beneath a WebSocket. */
  get socket(): Socket | undefined {
    const carrier = this.stream.socket ?? this.stream;
    return carrier instanceof Socket ? carrier : undefined;
  }

  /** Whether the connection can still read and write. It is false after `close`. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /**
   * The number of bytes waiting to be written. It is Infinity for a destroyed stream, so that delivery stops
   * while the remaining input is handled.
   */
  get backlogBytes(): number {
    return this.stream.destroyed ? Number.POSITIVE_INFINITY : this.#output.backlogBytes;
  }

  setHandler(handler: PacketHandler): void {
    this.#handler = handler;
    this.#framer.handler = handler;
  }

  /**
   * Queues a response. Responses to the same chunk of input, or from the same event loop turn, share one
   * write.
   */
  reply(bytes: Buffer): void {
    if (!this.#isOpen) return;
    this.#addReply(bytes);
    if (!this.#isReading && !this.#isFlushing) this.wake();
  }

  /** Writes outgoing messages, after any queued responses. The caller must check `backlogBytes` first. */
  send(bytes: Uint8Array): void {
    if (!this.#isOpen) return;
    this.#writeReplies();
    this.#context.traffic.bytesOut += bytes.length;
    this.#output.write(bytes);
  }

  /**
   * Counts a packet or payload that another component buffers for this connection towards the node's buffer
   * limit, until `release` is called.
   */
  retain(bytes: Uint8Array): void {
    this.budget.retain(this.account, bytes);
    this.budget.enforce();
  }

  release(bytes: Uint8Array): void {
    this.budget.release(this.account, bytes);
  }

  /**
   * Destroys the connection because the node is out of buffer memory. This can be triggered while one of the
   * connection's own packets is being handled, so its handler is told only on the next tick.
   */
  evict(): void {
    process.nextTick(() => this.refuse(BUFFERS_FULL.code, BUFFERS_FULL.detail));
    this.#framer.stop();
    this.#output.close();
    this.stream.destroy();
  }

  /** Schedules one `flush` for the next tick. */
  wake(): void {
    if (this.#isFlushAsked) return;
    this.#isFlushAsked = true;
    this.#context.flusher.add(this);
  }

  /** Writes the queued responses, and resumes reading if no reason to pause remains. */
  flush(): void {
    this.#isFlushAsked = false;
    this.#isFlushing = true;
    try {
      this.#handler.flush?.();
    } catch (error) {
      this.#failed(error);
    }
    this.#isFlushing = false;
    if (!this.#isOpen) return;
    this.#writeReplies();
    if (this.#pauses !== 0 || !this.#framer.isHeld) return;
    this.#framer.release();
    this.#handle(null);
    if (this.#pauses === 0) this.stream.resume();
    this.#closeWhenRead();
  }

  /** Pauses reading until `unpause` has cleared this reason and all others. */
  pause(reason: Pause): void {
    // Do not pause a closing connection, which must keep draining its input.
    if (this.#isClosing) return;
    if (this.#pauses === 0) {
      this.#framer.hold();
      this.stream.pause();
    }
    this.#pauses |= reason;
  }

  unpause(reason: Pause): void {
    if ((this.#pauses & reason) === 0) return;
    this.#pauses &= ~reason;
    if (this.#pauses === 0) this.wake();
  }

  /** Returns whether reading is paused for any of the reasons in the bit mask `reasons`. */
  isPausedBy(reasons: number): boolean {
    return (this.#pauses & reasons) !== 0;
  }

  /**
   * Closes the connection with an error. The error is counted, logged and, where the protocol allows, sent to
   * the client (MQTT 5.0, 4.13).
   */
  refuse(code: MqttRefusalCode, detail: string, reason: Reason | null = preferredReasonOf(code)): void {
    if (this.#isClosing) return;
    this.#context.metrics.refused(code);
    const refusal = { code, detail, reason };
    this.close(refusal, this.#handler.lastPacket(refusal));
  }

  /**
   * Closes the connection after sending the pending output. Further input is read and discarded, because
   * unread input would cause a reset before the client has read the last packet.
   */
  close(departure: DisconnectReason, lastPacket: Buffer | null = null): void {
    if (this.#isClosing) return;
    this.#isClosing = true;
    // The framer cannot continue if one of its own packets has caused the close.
    if (this.#isReading || !this.#handler.countsDiscarded) this.#framer.stop();
    this.#handler.ended(departure);
    this.#discard(null);
    if (lastPacket !== null) this.#addReply(lastPacket);
    this.#writeReplies();
    this.#isOpen = false;
    this.#output.whenFlushed(() => this.stream.end());
    this.#pauses = 0;
    this.stream.resume();
    const cancel = this.#context.clock.after(limits.closeLingerMs, () => this.stream.destroy());
    this.stream.once("close", cancel);
    if (this.stream.closed) cancel();
    this.#leave();
  }

  /** Stops reading, and closes the connection as soon as no packet is waiting for its response. */
  closeWhenIdle(): void {
    this.pause(Pause.Stopping);
    this.#handler.stopping?.();
    if (this.#handler.isIdle) this.stop();
  }

  /**
   * Called when none of the client's packets awaits a response any more. Closes the connection if
   * `closeWhenIdle` was waiting for that.
   */
  idle(): void {
    if (this.isPausedBy(Pause.Stopping)) this.stop();
  }

  /**
   * Closes the connection because the MQTT server is stopping. This is not counted as an error in the
   * metrics.
   */
  stop(): void {
    if (this.#isClosing) return;
    this.close(STOPPING, this.#handler.lastPacket({ ...STOPPING, reason: preferredReasonOf(STOPPING.code) }));
  }

  /** Runs `task`. If it throws, only this connection is closed. */
  attempt(task: () => void): void {
    try {
      task();
    } catch (error) {
      this.#failed(error);
    }
  }

  /**
   * Handles a packet whose processing was postponed, by running `task`. Then calls the handler's `afterRead`
   * hook, as for any other packet. Closes the connection if either throws.
   */
  finishPacket(task: () => void): void {
    this.attempt(() => {
      task();
      if (this.#isOpen) this.#handler.afterRead?.();
    });
  }

  /**
   * Handles the end of the input. Buffered packets are still processed, because the last one may be a
   * DISCONNECT that discards the will message (MQTT-3.14.4-3).
   */
  #endInput(): void {
    this.#hasInputEnded = true;
    // Stop waiting for the client to read its responses, because a destroyed stream never drains.
    if (this.stream.destroyed) this.unpause(Pause.Replies);
    this.#closeWhenRead();
    this.#leave();
  }

  /**
   * Tells the server that this connection is gone, once the socket has closed and `close` has been called. A
   * closed socket alone is not enough, because packets read from it may still be waiting to be handled.
   */
  #leave(): void {
    if (this.#isGone || !this.#isClosing || !this.stream.closed) return;
    this.#isGone = true;
    this.#output.close();
    this.#onGone(this);
  }

  #closeWhenRead(): void {
    if (!this.#hasInputEnded || this.#framer.hasUnhandled || this.#isClosing) return;
    const close = (): void => this.close(connectionLost(this.stream.errored, CLOSED));
    if (this.#handler.closeAfterQueue === undefined) close();
    else this.#handler.closeAfterQueue(close);
  }

  onStreamEnd(): void {
    // Treat a socket error, such as a TCP reset, as a normal disconnect. The scheduler spreads disconnects
    // over several event loop turns. Handling thousands at once would block the process, and delay its Raft
    // heartbeats.
    this.#context.clock.scheduler.run(() => this.#endInput(), "departures");
  }

  onStreamDrain(): void {
    this.#output.drained();
  }

  /** Called by the send queue when more may be written. */
  onDrain(): void {
    this.#replyBytes = 0;
    this.unpause(Pause.Replies);
    if (this.#isOpen) this.#handler.drained?.();
  }

  onStreamData(chunk: Buffer): void {
    this.#context.traffic.bytesIn += chunk.length;
    this.#handler.beforeRead?.(chunk);
    if (this.#isOpen) this.#handle(chunk);
    else this.#discard(chunk);
  }

  /** Reports the publishes in a closed connection's input. `null` stands for the input buffered in a pause. */
  #discard(chunk: Buffer | null): void {
    if (!this.#handler.countsDiscarded) return;
    this.#framer.handler = {
      header: () => 0,
      frame: (first) => {
        if (packetType(first) === PacketType.Publish) this.#handler.discarded?.();
      },
    };
    this.#framer.release();
    try {
      if (chunk === null) this.#framer.resume();
      else this.#framer.push(chunk);
    } catch (error) {
      this.#framer.stop();
      this.#failed(error);
    }
  }

  /**
   * Handles the packets in `chunk`. If `chunk` is `null`, handles the packets that were buffered during a
   * pause.
   */
  #handle(chunk: Buffer | null): void {
    const frames = this.#framer.frames;
    const startMs = beginPiece();
    this.#isReading = true;
    try {
      if (chunk === null) this.#framer.resume();
      else this.#framer.push(chunk);
      const isHeard = this.#framer.frames !== frames;
      if (isHeard && this.#isOpen) this.#handler.afterRead?.();
      if (!isHeard && this.#framer.missingBytes >= PROGRESS_BYTES_MIN) this.#handler.progressed?.();
      const { packetBytes, missingBytes } = this.#framer;
      if (packetBytes > SMALL_TRANSFER_BYTES && !this.#isClosing)
        this.#handler.gathered?.(packetBytes, chunk?.length ?? 0, missingBytes === 0);
    } catch (error) {
      this.#failed(error);
    }
    this.#isReading = false;
    this.#writeReplies();
    this.#countInput(chunk?.length ?? 0);
    notePiece("MQTT packets", startMs);
  }

  #countInput(chunkBytes: number): void {
    const { buffers } = this.#context;
    const bytes = this.#framer.unreservedBytes;
    if (bytes === 0 && this.#inputBytes === 0) return;
    buffers.add(this.account, bytes - this.#inputBytes);
    this.#inputBytes = bytes;
    buffers.transferred(this.account, chunkBytes);
    buffers.enforce();
  }

  #addReply(bytes: Buffer): void {
    if (this.#replies === null) this.#replies = [bytes];
    else this.#replies.push(bytes);
  }

  /** Writes the queued responses. Pauses reading if the client leaves too many of them unread. */
  #writeReplies(): void {
    const replies = this.#replies;
    if (replies === null) return;
    const bytes = (replies.length === 1 ? replies[0] : undefined) ?? Buffer.concat(replies);
    this.#replies = null;
    if (this.stream.destroyed) return;
    this.#context.traffic.bytesOut += bytes.length;
    if (!this.#output.write(bytes)) this.#replyBytes += bytes.length;
    if (this.#replyBytes > limits.replyBytesMax) this.pause(Pause.Replies);
  }

  #failed(error: unknown): void {
    if (error instanceof PacketRefused) {
      this.refuse(error.code, error.message, error.reason);
      return;
    }
    // Rethrow a broken invariant, which must stop the node. Any other error closes only this connection.
    if (error instanceof FatalError) throw error;
    this.#context.logger.error({ err: error, address: this.address }, "a packet could not be handled");
    this.refuse("internal", "a packet could not be handled");
  }
}
