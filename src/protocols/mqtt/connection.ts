/**
 * One byte stream, a socket or a WebSocket: passes its packets to a `PacketHandler`, batches the replies, pauses reading and closes. Knows no
 * topic and no session.
 */

import type { Duplex } from "node:stream";
import { beginPiece, notePiece } from "../../../common/job-notes.js";
import { FatalError } from "../../base/errors.js";
import { limits } from "../../base/limits/limits.js";
import type { Clock } from "../../base/runtime/clock.js";
import type { Logger } from "../../base/runtime/logger.js";
import type { ProtocolMetrics } from "../../base/runtime/metrics.js";
import { BUFFERS_FULL, BufferAccount, type BufferBudget } from "../buffer-budget.js";
import { connectionLost, type Departure, STOPPING } from "../connection-log.js";
import type { Channel, GatheringStream } from "../listen/channel.js";
import { SendQueue } from "../send-queue.js";
import { type FrameHandler, Framer } from "./packets/framer.js";
import type { Reason } from "./packets/reason-codes.js";
import { meaningOf, PacketRefused, type Refusal, type RefusalCode } from "./packets/refusal.js";
import type { Traffic } from "./sys/sys-topics.js";

/**
 * While this much of a packet is missing, each chunk resets the keep-alive: on a slow network the packet may take longer than the keep-alive,
 * and the client cannot ping in the middle of it.
 */
const PROGRESS_BYTES_MIN = 1_000;

const CLOSED: Departure = { code: "connection_lost", detail: "the connection was closed without DISCONNECT" };

/**
 * Reasons to pause reading, as bits that are set and cleared independently. A pause takes effect after the current packet, even in the middle
 * of a chunk.
 */
export const Pause = {
  /** Too many of the client's publishes wait for commit. */
  Publishes: 1,
  /** Too much waits for commit on the whole node. */
  Saturated: 2,
  /** The client does not read its answers. */
  Replies: 4,
  /** The MQTT server is stopping. */
  Stopping: 8,
  /** Packets behind CONNECT wait until the session is open (MQTT 5.0, 3.1.4). */
  Opening: 16,
  /** Too many of the client's SUBSCRIBEs and UNSUBSCRIBEs wait for commit. */
  Subscriptions: 32,
  /** A change of subscriptions was slow, so other clients go first. */
  Cooldown: 64,
  /** The pacer's queue is full. */
  Rate: 128,
  /** The node's other processes are asked how many subscriptions the user has there, or a packet waits in `PendingFilters`. */
  Room: 256,
  /** The store is searched for the start of the past that a SUBSCRIBE asks for. */
  Search: 512,
} as const;
export type Pause = (typeof Pause)[keyof typeof Pause];

/** Handles the packets of a connection: a `Handshake` until CONNACK, then a `Client`. */
export interface PacketHandler extends FrameHandler {
  /** No command of this connection waits for commit. */
  readonly isIdle: boolean;
  /** Packets were read and wait to be handled: the end of the input does not close the connection yet. */
  readonly hasUnhandled?: boolean;
  /** Called once after all packets of a chunk. */
  afterRead?(): void;
  /** A part of a long packet arrived. */
  progressed?(): void;
  /** Follows `Connection.wake`: the handler replies to the packets that are settled. */
  flush?(): void;
  /** The stream has taken everything that was written. */
  drained?(): void;
  /** The packet that reports the refusal to the client; `null` for none. */
  lastPacket(refusal: Refusal): Buffer | null;
  /** Called once when the connection closes. Replies made during the call are still sent. */
  ended(departure: Departure): void;
}

/** Shared by all connections of an MQTT server. */
export interface ConnectionContext {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Pick<ProtocolMetrics, "refused">;
  readonly traffic: Traffic;
  readonly flusher: ReplyFlusher;
  readonly buffers: BufferBudget;
}

export interface ConnectionOptions {
  readonly context: ConnectionContext;
  readonly stream: Duplex & Partial<GatheringStream>;
  /** The client's `host:port`. */
  readonly address: string;
  readonly channel: Channel;
  readonly createHandler: (connection: Connection, stream: Duplex) => PacketHandler;
  /** Called once, when the stream has closed and all its packets are handled. */
  readonly onGone: (connection: Connection) => void;
}

export class Connection {
  readonly address: string;
  readonly channel: Channel;
  readonly bufferAccount: BufferAccount = new BufferAccount(this);
  readonly #context: ConnectionContext;
  readonly #stream: ConnectionOptions["stream"];
  readonly #output: SendQueue;
  readonly #framer: Framer;
  readonly #onGone: (connection: Connection) => void;
  #handler: PacketHandler;
  #isOpen = true;
  #isClosing = false;
  #isGone = false;
  /** The client has closed its side. */
  #hasInputEnded = false;
  #pauses = 0;
  /** Written at the end of the chunk, or by the next flush. */
  #replies: Buffer[] | null = null;
  #isReading = false;
  #isFlushAsked = false;
  /** Answers written since the stream was last empty. */
  #replyBytes = 0;
  /** The input that is counted in the buffer budget. */
  #inputBytes = 0;

  constructor({ context, stream, address, channel, createHandler, onGone }: ConnectionOptions) {
    this.#context = context;
    this.address = address;
    this.channel = channel;
    this.#stream = stream;
    this.#onGone = onGone;
    this.#output = new SendQueue({
      stream,
      budget: context.buffers,
      account: this.bufferAccount,
      isEncrypted: channel.isEncrypted,
      onDrain: () => this.#drained(),
    });
    this.#handler = createHandler(this, stream);
    this.#framer = new Framer(this.#handler);
    stream.on("data", (chunk: Buffer) => this.#read(chunk));
    this.#output.open();
    if (stream.onGathered !== undefined) stream.onGathered = (chunkBytes) => this.#countInput(chunkBytes);
    // A reset is an ordinary end; "close" follows. Thousands of ends in one turn would keep a leader from its heartbeats.
    const end = (): void => context.clock.scheduler.run(() => this.#endInput(), "departures");
    stream.on("error", end).on("end", end).on("close", end);
  }

  /** The address without its port. */
  get host(): string {
    return this.address.replace(/:\d+$/, "");
  }

  /** False after `close`: nothing more is read or written. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Bytes that wait to be written. Infinity for a destroyed stream, so that delivery stops while buffered packets are still handled. */
  get backlogBytes(): number {
    return this.#stream.destroyed ? Number.POSITIVE_INFINITY : this.#output.backlogBytes;
  }

  setHandler(handler: PacketHandler): void {
    this.#handler = handler;
    this.#framer.handler = handler;
  }

  /** Writes an answer, together with the others of the same chunk or the same turn. */
  reply(bytes: Buffer): void {
    if (!this.#isOpen) return;
    this.#addReply(bytes);
    if (!this.#isReading) this.wake();
  }

  /** Writes deliveries after the pending replies. The caller must check `backlogBytes` first. */
  send(bytes: Uint8Array): void {
    if (!this.#isOpen) return;
    this.#writeReplies();
    this.#context.traffic.bytesOut += bytes.length;
    this.#output.write(bytes);
  }

  /** Counts a packet or a payload that waits elsewhere for this connection, until `release`. */
  retain(bytes: Uint8Array): void {
    this.#context.buffers.retain(this.bufferAccount, bytes);
    this.#context.buffers.enforce();
  }

  release(bytes: Uint8Array): void {
    this.#context.buffers.release(this.bufferAccount, bytes);
  }

  /** See `BufferOwner`. The handler learns of it in the next tick, because it may be running now. */
  evict(): void {
    process.nextTick(() => this.refuse(BUFFERS_FULL.code, BUFFERS_FULL.detail));
    this.#framer.stop();
    this.#output.close();
    this.#stream.destroy();
  }

  /** Schedules one `flush` for the next tick. */
  wake(): void {
    if (this.#isFlushAsked) return;
    this.#isFlushAsked = true;
    this.#context.flusher.add(this);
  }

  /** Writes the replies, and resumes reading if no reason to pause is left. */
  flush(): void {
    this.#isFlushAsked = false;
    this.attempt(() => this.#handler.flush?.());
    if (!this.#isOpen) return;
    this.#writeReplies();
    if (this.#pauses !== 0 || !this.#framer.isHeld) return;
    this.#framer.release();
    this.#handle(null);
    if (this.#pauses === 0) this.#stream.resume();
    this.closeWhenRead();
  }

  /** Pauses reading until `unpause` has cleared this reason and all others. */
  pause(reason: Pause): void {
    // A closing connection keeps draining its input.
    if (this.#isClosing) return;
    if (this.#pauses === 0) {
      this.#framer.hold();
      this.#stream.pause();
    }
    this.#pauses |= reason;
  }

  unpause(reason: Pause): void {
    if ((this.#pauses & reason) === 0) return;
    this.#pauses &= ~reason;
    if (this.#pauses === 0) this.wake();
  }

  /** `reasons` is a bit mask; true if any of them is set. */
  isPausedBy(reasons: number): boolean {
    return (this.#pauses & reasons) !== 0;
  }

  /** Ends the connection. The refusal is counted, logged and, where the protocol allows, sent to the client (MQTT 5.0, 4.13). */
  refuse(code: RefusalCode, detail: string, reason: Reason | null = meaningOf(code)): void {
    if (this.#isClosing) return;
    this.#context.metrics.refused(code);
    const refusal = { code, detail, reason };
    this.close(refusal, this.#handler.lastPacket(refusal));
  }

  /** Sends the pending output and discards further input: unread input would reset the connection before the client has read the last packet. */
  close(departure: Departure, lastPacket: Buffer | null = null): void {
    if (this.#isClosing) return;
    this.#isClosing = true;
    this.#framer.stop();
    this.#handler.ended(departure);
    if (lastPacket !== null) this.#addReply(lastPacket);
    this.#writeReplies();
    this.#isOpen = false;
    this.#output.whenFlushed(() => this.#stream.end());
    this.#pauses = 0;
    this.#stream.resume();
    const cancel = this.#context.clock.after(limits.closeLingerMs, () => this.#stream.destroy());
    this.#stream.once("close", cancel);
    if (this.#stream.closed) cancel();
    this.#leave();
  }

  /** Reads no more and ends as soon as nothing waits for an answer. */
  closeWhenIdle(): void {
    this.pause(Pause.Stopping);
    if (this.#handler.isIdle) this.stop();
  }

  /** The handler calls this when its last command is answered. */
  idle(): void {
    if (this.isPausedBy(Pause.Stopping)) this.stop();
  }

  /** Ends the connection because the MQTT server ends, which is not counted as a refusal. */
  stop(): void {
    if (this.#isClosing) return;
    this.close(STOPPING, this.#handler.lastPacket({ ...STOPPING, reason: meaningOf(STOPPING.code) }));
  }

  /** Runs `task` so that an error in it ends this connection only. */
  attempt(task: () => void): void {
    try {
      task();
    } catch (error) {
      this.#failed(error);
    }
  }

  /** As `attempt`, for a packet that had to wait and so has missed the `afterRead` of its chunk. */
  finishPacket(task: () => void): void {
    this.attempt(() => {
      task();
      if (this.#isOpen) this.#handler.afterRead?.();
    });
  }

  /** Buffered packets are still handled after the input ends: the last may be a DISCONNECT that discards the will (MQTT-3.14.4-3). */
  #endInput(): void {
    this.#hasInputEnded = true;
    // A destroyed stream never drains.
    if (this.#stream.destroyed) this.unpause(Pause.Replies);
    this.closeWhenRead();
    this.#leave();
  }

  /** Waits for both `close` and the stream, because buffered packets may outlive the stream. */
  #leave(): void {
    if (this.#isGone || !this.#isClosing || !this.#stream.closed) return;
    this.#isGone = true;
    this.#output.close();
    this.#onGone(this);
  }

  closeWhenRead(): void {
    if (this.#hasInputEnded && !this.#framer.hasUnhandled && this.#handler.hasUnhandled !== true)
      this.close(connectionLost(this.#stream.errored, CLOSED));
  }

  #read(chunk: Buffer): void {
    this.#context.traffic.bytesIn += chunk.length;
    if (this.#isOpen) this.#handle(chunk);
  }

  /** Handles the packets of a chunk, or with `null` the packets that were buffered during a pause. */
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
    const bytes = this.#framer.bufferedBytes + (this.#stream.gatheredBytes ?? 0);
    if (bytes === 0 && this.#inputBytes === 0) return;
    buffers.add(this.bufferAccount, bytes - this.#inputBytes);
    this.#inputBytes = bytes;
    buffers.transferred(this.bufferAccount, chunkBytes);
    buffers.enforce();
  }

  #addReply(bytes: Buffer): void {
    if (this.#replies === null) this.#replies = [bytes];
    else this.#replies.push(bytes);
  }

  /** Pauses reading when the client leaves too many replies unread. */
  #writeReplies(): void {
    const replies = this.#replies;
    if (replies === null) return;
    const bytes = (replies.length === 1 ? replies[0] : undefined) ?? Buffer.concat(replies);
    this.#replies = null;
    if (this.#stream.destroyed) return;
    this.#context.traffic.bytesOut += bytes.length;
    if (!this.#output.write(bytes)) this.#replyBytes += bytes.length;
    if (this.#replyBytes > limits.replyBytesMax) this.pause(Pause.Replies);
  }

  #drained(): void {
    this.#replyBytes = 0;
    this.unpause(Pause.Replies);
    if (this.#isOpen) this.#handler.drained?.();
  }

  #failed(error: unknown): void {
    if (error instanceof PacketRefused) {
      this.refuse(error.code, error.message, error.reason);
      return;
    }
    // A broken invariant stops the node; any other error ends this connection only.
    if (error instanceof FatalError) throw error;
    this.#context.logger.error({ err: error, address: this.address }, "a packet could not be handled");
    this.refuse("internal", "a packet could not be handled");
  }
}

/** Flushes connections on the next tick, so that all replies that one log entry settles for a connection share one write. */
export class ReplyFlusher {
  #waiting: Connection[] = [];

  /** The caller must not add a connection again before its flush. */
  add(connection: Connection): void {
    this.#waiting.push(connection);
    if (this.#waiting.length === 1) process.nextTick(() => this.#flush());
  }

  #flush(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const connection of waiting) connection.flush();
  }
}
