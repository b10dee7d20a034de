/**
 * Queues one connection's unsent output, and counts it towards the node's limit on buffer memory. A queued
 * buffer can be shared by many connections, but TLS copies whatever is written to it. Large buffers are
 * therefore written a piece at a time, to keep those copies small.
 */

import type { Writable } from "node:stream";
import { append, dropFirst, EMPTY } from "../../common/lists.ts";
import { SLAB_BYTES_MAX } from "../base/runtime/tune-thread.ts";
import type { BufferAccount, BufferBudget } from "./buffer-budget.ts";

const KIB = 1024;
/**
 * The maximum size of one write to the stream. Further writes wait while the stream buffers this many bytes.
 */
const PIECE_BYTES = {
  /**
   * The most bytes that are normally written to a client's socket at once. It is large enough to send a whole
   * batch of small messages in one write.
   */
  usual: 512 * KIB,
  /**
   * The size of the pieces in which a buffer larger than `usual` is written to a TLS socket. It is small
   * because a TLS socket holds on to as much memory as its largest write needed.
   */
  encrypted: 64 * KIB,
  /**
   * The maximum size of one write while the node is short of buffer memory: one TLS record. Small writes
   * complete often, which shows whether a slow client is still reading.
   */
  tight: 16 * KIB,
} as const;
/**
 * A write up to this size to an idle socket is not counted towards the node's limit on buffer memory. That
 * saves the cost of counting for most messages. A small slice of a large buffer is still counted, because it
 * keeps the whole buffer in memory.
 */
const UNCOUNTED_BYTES_MAX = 4 * KIB;
/** The estimated heap overhead of one pending write. */
const WRITE_OVERHEAD_BYTES = 256;

export interface SendQueueOptions {
  readonly stream: Writable;
  readonly budget: BufferBudget;
  readonly account: BufferAccount;
  readonly isEncrypted: boolean;
  /** Called when the caller may write again. Use it instead of the stream's `drain` event. */
  onDrain(): void;
}

export class SendQueue {
  readonly #options: SendQueueOptions;
  #waiting: readonly Uint8Array[] = EMPTY;
  /** The number of bytes of the first queued buffer that have already been written to the stream. */
  #offset = 0;
  #waitingBytes = 0;
  #piecesInStream = 0;
  /**
   * Whether this queue must call `onDrain` itself once it is empty. It cannot rely on the stream's `drain`
   * event, which never fires if the writes were too small to fill the stream's buffer.
   */
  #isDrainDue = false;
  #onFlushed: (() => void) | null = null;
  #drainListener: (() => void) | null = null;

  constructor(options: SendQueueOptions) {
    this.#options = options;
  }

  /** Starts listening for the stream's `drain` event, until `close` is called. */
  open(): void {
    this.#drainListener = () => this.drained();
    this.#options.stream.on("drain", this.#drainListener);
  }

  /** Handles the stream's `drain` event. An owner that forwards the event here does not call `open`. */
  drained(): void {
    if (this.#waiting.length > 0) return;
    this.#isDrainDue = false;
    this.#options.onDrain();
  }

  /** The number of output bytes not yet handed to the operating system. */
  get backlogBytes(): number {
    return this.#waitingBytes + this.#options.stream.writableLength;
  }

  /**
   * Writes or queues bytes, which must not be modified afterwards. Like `Writable.write`, returns false if
   * the caller should wait for `onDrain`.
   */
  write(bytes: Uint8Array): boolean {
    const { stream, budget, account } = this.#options;
    if (stream.destroyed) return false;
    if (
      this.backlogBytes === 0 &&
      bytes.length <= UNCOUNTED_BYTES_MAX &&
      bytes.buffer.byteLength <= SLAB_BYTES_MAX
    )
      return stream.write(bytes);
    this.#waiting = append(this.#waiting, bytes);
    this.#waitingBytes += bytes.length;
    budget.retain(account, bytes);
    budget.add(account, WRITE_OVERHEAD_BYTES);
    this.#writePieces();
    return !this.#isDrainDue && !stream.writableNeedDrain;
  }

  /** Calls `end` once all queued bytes have been written to the stream. */
  whenFlushed(end: () => void): void {
    if (this.#waiting.length === 0) end();
    else this.#onFlushed = end;
  }

  /**
   * Discards the queued output and releases its buffer budget. The stream stays open, and may serve another
   * response.
   */
  close(): void {
    const { stream, budget, account } = this.#options;
    if (this.#drainListener !== null) stream.off("drain", this.#drainListener);
    budget.close(account);
    this.#waiting = EMPTY;
    this.#waitingBytes = 0;
    this.#offset = 0;
    this.#isDrainDue = false;
    this.#onFlushed = null;
  }

  #writePieces(): void {
    const { stream, budget } = this.#options;
    for (let bytes = this.#waiting[0]; bytes !== undefined && stream.writable; bytes = this.#waiting[0]) {
      const pieceBytes = this.#pieceBytesOf(bytes);
      if (this.#piecesInStream > 0 && stream.writableLength >= pieceBytes) break;
      this.#writePiece(bytes, Math.min(bytes.length, this.#offset + pieceBytes));
    }
    this.#isDrainDue ||= this.#waiting.length > 0;
    budget.enforce();
  }

  #pieceBytesOf({ length }: Uint8Array): number {
    const { budget, isEncrypted } = this.#options;
    if (budget.isTight) return PIECE_BYTES.tight;
    return isEncrypted && length > PIECE_BYTES.usual ? PIECE_BYTES.encrypted : PIECE_BYTES.usual;
  }

  #writePiece(bytes: Uint8Array, end: number): void {
    const { stream, budget, account, isEncrypted } = this.#options;
    const isLast = end === bytes.length;
    const piece = isLast && this.#offset === 0 ? bytes : bytes.subarray(this.#offset, end);
    const copiedBytes = isEncrypted ? piece.length : 0;
    if (isLast) this.#waiting = dropFirst(this.#waiting);
    this.#offset = isLast ? 0 : end;
    this.#waitingBytes -= piece.length;
    this.#piecesInStream += 1;
    budget.add(account, copiedBytes);
    let isReleased = false;
    const release = (): void => {
      if (isReleased) return;
      isReleased = true;
      budget.transferred(account, piece.length);
      budget.add(account, -copiedBytes - (isLast ? WRITE_OVERHEAD_BYTES : 0));
      if (isLast) budget.release(account, bytes);
    };
    stream.write(piece, (error) => {
      release();
      this.#piecesInStream -= 1;
      if (!error) this.#continue();
    });
    // If the operating system took the bytes immediately, stop counting them as buffered now. The write
    // callback would do so too, but it cannot run until the loop that writes to all subscribers has ended.
    // Until then, the node would seem to buffer far more than it does.
    if (stream.writableLength === 0) release();
  }

  #continue(): void {
    this.#writePieces();
    if (this.#waiting.length > 0) return;
    const onFlushed = this.#onFlushed;
    this.#onFlushed = null;
    onFlushed?.();
    if (this.#isDrainDue && this.#piecesInStream === 0) this.drained();
  }
}
