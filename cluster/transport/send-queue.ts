/**
 * The size-limited send queue of one peer connection. It does no I/O. Small buffers are concatenated before
 * they are sent, because a write costs about as much as copying 64 KiB. Large buffers are sent without
 * copying.
 */
import type { EncodedFrame } from "./frame-codec.ts";

/** Queued buffers smaller than this are concatenated with their neighbors before they are written. */
const JOINED_PART_BYTES_MAX = 16 * 1024;
/** The target size when small buffers are concatenated. Once it is reached, a new buffer is started. */
const JOINED_BYTES = 64 * 1024;

export class PeerSendQueue {
  readonly #bytesMax: number;
  #parts: Uint8Array[] = [];
  /** The index in `#parts` of the first buffer that is still queued. */
  #head = 0;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get isEmpty(): boolean {
    return this.#bytes === 0;
  }

  get isFull(): boolean {
    return this.#bytes >= this.#bytesMax;
  }

  /** Adds a frame to the queue. Returns false, and leaves the queue unchanged, if the frame does not fit. */
  push(frame: EncodedFrame): boolean {
    if (this.#bytes + frame.byteLength > this.#bytesMax) return false;
    for (const part of frame.parts) this.#parts.push(part);
    this.#bytes += frame.byteLength;
    return true;
  }

  /**
   * Dequeues up to `bytesMax` bytes, as buffers to write in order. The first queued buffer is always
   * included, whatever its size.
   */
  take(bytesMax: number): Uint8Array[] {
    const buffers: Uint8Array[] = [];
    let run: Uint8Array[] = [];
    let runBytes = 0;
    const endRun = (): void => {
      const [only] = run;
      if (only !== undefined) buffers.push(run.length === 1 ? only : Buffer.concat(run, runBytes));
      run = [];
      runBytes = 0;
    };
    let taken = 0;
    for (let part = this.#parts[this.#head]; part !== undefined; part = this.#parts[this.#head]) {
      if (taken > 0 && taken + part.byteLength > bytesMax) break;
      this.#head += 1;
      taken += part.byteLength;
      if (part.byteLength < JOINED_PART_BYTES_MAX) {
        run.push(part);
        runBytes += part.byteLength;
        if (runBytes >= JOINED_BYTES) endRun();
      } else {
        endRun();
        buffers.push(part);
      }
    }
    endRun();
    this.#bytes -= taken;
    this.#compact();
    return buffers;
  }

  /** Empties the queue, and returns whether anything was discarded. */
  clear(): boolean {
    const had = !this.isEmpty;
    this.#parts = [];
    this.#head = 0;
    this.#bytes = 0;
    return had;
  }

  /**
   * Removes the dequeued buffers from `#parts` once they make up half of the array, so that each element is
   * moved at most once on average.
   */
  #compact(): void {
    if (this.#head * 2 < this.#parts.length) return;
    this.#parts = this.#parts.slice(this.#head);
    this.#head = 0;
  }
}
