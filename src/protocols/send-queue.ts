/**
 * The unsent output of one connection, counted in the `BufferBudget`. Large buffers go to the stream in
 * pieces, because TLS copies all that it is given, while the bytes that wait here are shared with other
 * connections.
 */
import type { Writable } from "node:stream";
import type { BufferAccount, BufferBudget } from "./buffer-budget.js";

const KIB = 1024;
/** The size of a piece, which is also the backlog of the stream at which further pieces wait. */
const PIECE_BYTES = {
  /** A whole batch of small messages fits. */
  usual: 512 * KIB,
  /** For a longer buffer over TLS, which keeps the memory of its largest write. */
  encrypted: 64 * KIB,
  /** While the budget is tight. This is one TLS record, and shows the progress of a slow client. */
  tight: 16 * KIB,
} as const;
/** One write of this size to an empty stream is not counted, which keeps the usual delivery cheap. */
const UNCOUNTED_BYTES_MAX = 4 * KIB;
/** The objects that one pending write keeps in the heap. */
const WRITE_OVERHEAD_BYTES = 256;

export interface SendQueueOptions {
  readonly stream: Writable;
  readonly budget: BufferBudget;
  readonly account: BufferAccount;
  readonly isEncrypted: boolean;
  /** Takes the place of the stream's "drain" event. */
  readonly onDrain: () => void;
}

export class SendQueue {
  readonly #options: SendQueueOptions;
  readonly #waiting: Uint8Array[] = [];
  /** The bytes of the first waiting buffer that the stream already has. */
  #offset = 0;
  #waitingBytes = 0;
  #piecesInStream = 0;
  /** Bytes have waited here. Small pieces never fill the stream, so it may emit no "drain" for them. */
  #isDrainDue = false;
  #onFlushed: (() => void) | null = null;

  constructor(options: SendQueueOptions) {
    this.#options = options;
  }

  /** Listens to the stream until `close`. */
  open(): void {
    this.#options.stream.on("drain", this.#drained);
  }

  /** The bytes that the operating system has not taken yet. */
  get backlogBytes(): number {
    return this.#waitingBytes + this.#options.stream.writableLength;
  }

  /** Returns false if `onDrain` will follow, as `Writable.write` does. The bytes must never change. */
  write(bytes: Uint8Array): boolean {
    const { stream, budget, account } = this.#options;
    if (stream.destroyed) return false;
    if (
      this.backlogBytes === 0 &&
      bytes.length <= UNCOUNTED_BYTES_MAX &&
      bytes.buffer.byteLength <= Buffer.poolSize
    )
      return stream.write(bytes);
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.length;
    budget.retain(account, bytes);
    budget.add(account, WRITE_OVERHEAD_BYTES);
    this.#writePieces();
    return !this.#isDrainDue && !stream.writableNeedDrain;
  }

  /** Calls `end` as soon as the stream has been given all bytes. */
  whenFlushed(end: () => void): void {
    if (this.#waiting.length === 0) end();
    else this.#onFlushed = end;
  }

  /** Drops what still waits, and closes the account. The stream may go on to serve another response. */
  close(): void {
    const { stream, budget, account } = this.#options;
    stream.off("drain", this.#drained);
    budget.close(account);
    this.#waiting.length = 0;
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
    if (isLast) this.#waiting.shift();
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
    // The callback comes only after the whole fan-out, even if the operating system took the piece at once.
    if (stream.writableLength === 0) release();
  }

  #continue(): void {
    this.#writePieces();
    if (this.#waiting.length > 0) return;
    const onFlushed = this.#onFlushed;
    this.#onFlushed = null;
    onFlushed?.();
    if (this.#isDrainDue && this.#piecesInStream === 0) this.#drained();
  }

  readonly #drained = (): void => {
    if (this.#waiting.length > 0) return;
    this.#isDrainDue = false;
    this.#options.onDrain();
  };
}
