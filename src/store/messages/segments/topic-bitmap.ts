/** Tells which topics a sealed segment may contain, without opening it. */

/**
 * The number of bits per topic in the bitmap that tells which topics a segment may contain. Different topic
 * ids can map to the same bit. With at most one bit in eight set, such false positives are rare, for one to
 * two bytes per topic.
 */
const BITS_PER_TOPIC = 8;

/**
 * A bitmap of the topics in a sealed segment, so that readers can skip it unopened. It has false positives
 * but no false negatives.
 */
export class TopicBitmap {
  readonly lowest: number;
  readonly highest: number;
  /** One bit for each remainder of a topic id. The length is a power of two. */
  bits: Uint8Array;

  constructor(lowest: number, highest: number, bits: Uint8Array) {
    this.lowest = lowest;
    this.highest = highest;
    this.bits = bits;
  }

  static of(topicIds: Iterable<number>): TopicBitmap {
    const ids = [...topicIds];
    const lowest = ids.reduce((least, id) => Math.min(least, id), Number.MAX_SAFE_INTEGER);
    const highest = ids.reduce((most, id) => Math.max(most, id), 0);
    // If the topic ids lie in a narrow range, give each id in that range its own bit. That takes less memory
    // and has no false positives.
    const count = Math.min(ids.length * BITS_PER_TOPIC, highest - lowest + 1);
    const bits = new Uint8Array(2 ** Math.ceil(Math.log2(Math.max(8, count))) / 8);
    const bitmap = new TopicBitmap(lowest, highest, bits);
    for (const id of ids) bits[bitmap.#byteOf(id)] = bitmap.#byte(id) | (1 << (id & 7));
    return bitmap;
  }

  /** Halves the memory, at the cost of more false positives. */
  halve(): void {
    const { bits } = this;
    const half = bits.length / 2;
    this.bits = bits.slice(0, half).map((byte, at) => byte | (bits[half + at] ?? 0));
  }

  /** The memory that the bitmap uses, in bytes. */
  get bytes(): number {
    return this.bits.length;
  }

  mayHave(topicId: number): boolean {
    if (topicId < this.lowest || topicId > this.highest) return false;
    return (this.#byte(topicId) & (1 << (topicId & 7))) !== 0;
  }

  #byteOf(topicId: number): number {
    return (topicId >>> 3) & (this.bits.length - 1);
  }

  #byte(topicId: number): number {
    return this.bits[this.#byteOf(topicId)] ?? 0;
  }
}
