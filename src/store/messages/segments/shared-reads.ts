/**
 * Coalesces concurrent reads of one file. Requests that arrive during a read are served together in file
 * order, so a thousand readers of a few messages each cost one pass instead of thousands of calls.
 */
import { type DiskFile, readFully } from "../../../../common/disk.ts";

/**
 * Requests at most `GAP_BYTES_MAX` apart are merged into one read of up to `SPAN_BYTES_MAX`. Reading a gap of
 * this size costs about as much as another call.
 */
const GAP_BYTES_MAX = 16 * 1024;
const SPAN_BYTES_MAX = 256 * 1024;
/**
 * A caller normally gets a slice of the buffer of a merged read. If the buffer is more than this many times
 * the size of the slice, the caller gets a copy, so that the buffer can be freed.
 */
const HELD_MAX = 4;
/**
 * The maximum number of concurrent reads of a file. More would delay the Raft log's syncs in the thread pool.
 */
const READS_AT_ONCE = 2;

interface Wanted {
  readonly offset: number;
  readonly length: number;
  readonly take: (bytes: Buffer) => void;
  readonly fail: (error: unknown) => void;
}

export class SharedReads {
  readonly #file: Pick<DiskFile, "read">;
  #waiting: Wanted[] = [];
  /**
   * The read requests that remain in the batch being served. They are sorted by descending file offset, so
   * that `pop` returns them in file order.
   */
  #pass: Wanted[] = [];
  #underWay = 0;

  constructor(file: Pick<DiskFile, "read">) {
    this.#file = file;
  }

  /** Reads `length` bytes at `offset`. Returns fewer if the file ends earlier. */
  read(offset: number, length: number): Promise<Buffer> {
    return new Promise((take, fail) => {
      this.#waiting.push({ offset, length, take, fail });
      // Start the read in a microtask, so that other requests made before then can be merged with it.
      if (this.#underWay < READS_AT_ONCE) void Promise.resolve().then(() => this.#go());
    });
  }

  #go(): void {
    while (this.#underWay < READS_AT_ONCE) {
      if (this.#pass.length === 0) {
        this.#pass = this.#waiting.sort((a, b) => b.offset - a.offset);
        this.#waiting = [];
      }
      const span = takeSpan(this.#pass);
      if (span.length === 0) return;
      this.#underWay += 1;
      void this.#fetch(span);
    }
  }

  async #fetch(span: readonly Wanted[]): Promise<void> {
    const start = span[0]?.offset ?? 0;
    try {
      const bytes = Buffer.allocUnsafeSlow(endOf(span) - start);
      const got = await readFully(this.#file, bytes, start);
      for (const { offset, length, take } of span) {
        const own = bytes.subarray(offset - start, Math.min(offset - start + length, got));
        take(own.length * HELD_MAX < bytes.length ? Buffer.from(own) : own);
      }
    } catch (error) {
      for (const { fail } of span) fail(error);
    }
    this.#underWay -= 1;
    this.#go();
  }
}

/**
 * Removes and returns the next read requests that lie close enough together in the file to be served by one
 * read. `pass` holds the pending requests, sorted by descending offset.
 */
function takeSpan(pass: Wanted[]): Wanted[] {
  const span: Wanted[] = [];
  let end = 0;
  for (let next = pass.at(-1); next !== undefined; next = pass.at(-1)) {
    const nextEnd = Math.max(end, next.offset + next.length);
    const start = span[0]?.offset ?? next.offset;
    if (span.length > 0 && (next.offset - end > GAP_BYTES_MAX || nextEnd - start > SPAN_BYTES_MAX)) break;
    end = nextEnd;
    span.push(next);
    pass.pop();
  }
  return span;
}

function endOf(span: readonly Wanted[]): number {
  return span.reduce((end, { offset, length }) => Math.max(end, offset + length), 0);
}
