/**
 * A checksum over all entries of the state store, independent of their order. It consists of their count and
 * two sums of their CRCs. It is saved with each commit, and verified whenever all entries are read.
 *
 * The per-entry CRCs alone cannot detect that an entry is missing, or that an old version of it has
 * reappeared.
 */

const BYTES = 12;

/**
 * Scrambles the bits of an entry's CRC before it is added to the checksum over all entries. This makes it
 * unlikely that changes to similar entries cancel out in the sum. Each `factor` gives a different scrambling.
 */
function spread(crc: number, factor: number): number {
  const half = Math.imul(crc ^ (crc >>> 15), factor);
  return (half ^ (half >>> 13)) >>> 0;
}

export class StateSum {
  readonly #words = new Uint32Array(3);

  /**
   * Decodes the saved checksum over all keys and values of the state store. Returns `null` if `bytes` has the
   * wrong length.
   */
  static decode(bytes: Uint8Array): StateSum | null {
    if (bytes.length !== BYTES) return null;
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    const sum = new StateSum();
    for (let word = 0; word < 3; word += 1) sum.#words[word] = view.getUint32(word * 4, true);
    return sum;
  }

  encode(): Uint8Array {
    const bytes = new Uint8Array(BYTES);
    const view = new DataView(bytes.buffer);
    for (let word = 0; word < 3; word += 1) view.setUint32(word * 4, this.#words[word] ?? 0, true);
    return bytes;
  }

  copy(): StateSum {
    const sum = new StateSum();
    sum.#words.set(this.#words);
    return sum;
  }

  /** Adds one key-value pair to the checksum over the whole state store. `crc` is the pair's own CRC. */
  add(crc: number): void {
    this.#change(crc, 1);
  }

  remove(crc: number): void {
    this.#change(crc, -1);
  }

  equals(other: StateSum): boolean {
    return this.#words.every((word, at) => word === other.#words[at]);
  }

  #change(crc: number, sign: 1 | -1): void {
    const words = this.#words;
    words[0] = (words[0] ?? 0) + sign;
    words[1] = (words[1] ?? 0) + sign * spread(crc, 0x85eb_ca6b);
    words[2] = (words[2] ?? 0) + sign * spread(crc, 0xc2b2_ae35);
  }
}
