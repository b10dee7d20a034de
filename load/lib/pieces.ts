/** Splits a byte stream into frames, and keeps the remainder of a chunk for the next. */

const NOTHING = Buffer.alloc(0);

export class Pieces {
  #rest: Buffer = NOTHING;

  /**
   * Takes the next bytes. `take` handles the frame at `at` and gives where it ends, or -1 when it is not complete. The remainder is
   * copied, so `bytes` may be reused.
   */
  feed(bytes: Buffer, take: (data: Buffer, at: number) => number): void {
    const data = this.#rest.length === 0 ? bytes : Buffer.concat([this.#rest, bytes]);
    let at = 0;
    while (at < data.length) {
      const end = take(data, at);
      if (end < 0) break;
      at = end;
    }
    this.#rest = at === data.length ? NOTHING : Buffer.from(data.subarray(at));
  }
}
