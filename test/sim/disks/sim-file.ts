/**
 * A file on a simulated disk. Besides the current content, it remembers what each unsynced write replaced, so that a
 * power loss can undo all or part of that write. If a sync fails, its writes stay readable but never reach the disk, as
 * on Linux.
 */
import type { Chance } from "../world/chance.ts";

/** The unit that a disk writes atomically. */
const SECTOR_BYTES = 512;
const CAPACITY_MIN = 256;

interface Change {
  readonly at: number;
  readonly bytes: number;
  /** The previous content. It is shorter than `bytes` if the change extended the file. */
  readonly before: Buffer;
  /** Whether the change truncated the file at `at`. Otherwise it wrote there. */
  readonly isCut: boolean;
  /** Whether a sync of this change has failed. */
  isLost: boolean;
}

export class SimFile {
  readonly id: number;
  #bytes: Buffer = Buffer.alloc(0);
  #size = 0;
  #durableSize = 0;
  #changes: Change[] = [];

  constructor(id: number) {
    this.id = id;
  }

  get size(): number {
    return this.#size;
  }

  /** Fills `target` from offset `at`, and returns the number of bytes read. */
  read(target: Uint8Array, at: number): number {
    const end = Math.min(this.#size, at + target.byteLength);
    if (end <= at) return 0;
    target.set(this.#bytes.subarray(at, end));
    return end - at;
  }

  /** Returns the content that is certainly on disk, without the changes that are only in the cache. */
  settled(): Buffer {
    const bytes = Buffer.from(this.#bytes);
    for (const change of this.#changes.toReversed()) {
      bytes.fill(0, change.at, change.at + change.bytes);
      change.before.copy(bytes, change.at);
    }
    return bytes.subarray(0, this.#durableSize);
  }

  /** Writes to the page cache. The data is durable only after a sync. */
  write(parts: readonly Uint8Array[], at: number): number {
    let bytes = 0;
    for (const part of parts) bytes += part.byteLength;
    this.#changes.push({ at, bytes, before: this.#copy(at, bytes), isCut: false, isLost: false });
    this.#put(parts, at, bytes);
    return bytes;
  }

  /** Writes directly to the disk, so that the data is durable at once. */
  writeDurably(parts: readonly Uint8Array[], at: number): number {
    let bytes = 0;
    for (const part of parts) bytes += part.byteLength;
    if (this.#changes.length > 0) this.#changes = without(this.#changes, at, at + bytes);
    this.#put(parts, at, bytes);
    this.#durableSize = Math.max(this.#durableSize, at + bytes);
    return bytes;
  }

  truncate(at: number): void {
    if (at >= this.#size) return;
    const bytes = this.#size - at;
    this.#changes.push({ at, bytes, before: this.#copy(at, bytes), isCut: true, isLost: false });
    this.#bytes.fill(0, at, this.#size);
    this.#size = at;
  }

  sync(): void {
    let left: Change[] = [];
    for (const change of this.#changes) {
      if (change.isLost) left.push(change);
      else
        left = without(left, change.at, change.isCut ? Number.POSITIVE_INFINITY : change.at + change.bytes);
    }
    this.#changes = left;
    this.#durableSize = this.#size;
  }

  /** Simulates a failed sync: the unsynced writes will never reach the disk, and later syncs report no error. */
  failSync(): void {
    for (const change of this.#changes) change.isLost ||= !change.isCut;
  }

  /** Simulates a power loss: each unsynced change is kept, lost or torn at random. */
  losePower(chance: Chance): void {
    let size = this.#durableSize;
    let mayUncut = true;
    for (const change of this.#changes.reverse()) {
      const fate = change.isLost ? 0 : chance.unit();
      if (change.isCut) {
        if (fate > 0.4) mayUncut = false;
        else if (mayUncut) this.#put([change.before], change.at, change.before.byteLength);
        continue;
      }
      const kept =
        fate > 0.6 ? change.bytes : fate > 0.3 ? this.#tear(change, chance) : this.#undo(change, 0);
      if (kept > 0) {
        mayUncut = false;
        size = Math.max(size, change.at + kept);
      }
    }
    this.#changes = [];
    if (!mayUncut) size = Math.min(size, this.#size);
    this.#bytes.fill(0, size, Math.max(size, this.#size));
    this.#size = size;
    this.#durableSize = size;
  }

  /** Corrupts the file on disk by flipping bit `bit` of the byte at `at`. */
  flip(at: number, bit: number): void {
    this.#bytes[at] = (this.#bytes[at] ?? 0) ^ (1 << bit);
  }

  /** Corrupts the file on disk by truncating it to `size`. */
  shorten(size: number): void {
    this.#changes = [];
    this.#bytes.fill(0, size, this.#size);
    this.#size = size;
    this.#durableSize = size;
  }

  /** Corrupts the file on disk by zeroing the bytes from `at` to `end`. */
  clear(at: number, end: number): void {
    this.#changes = without(this.#changes, at, end);
    this.#bytes.fill(0, at, end);
  }

  #copy(at: number, bytes: number): Buffer {
    return Buffer.from(this.#bytes.subarray(at, Math.max(at, Math.min(this.#size, at + bytes))));
  }

  #put(parts: readonly Uint8Array[], at: number, bytes: number): void {
    const end = at + bytes;
    if (end > this.#bytes.byteLength) {
      const grown = Buffer.alloc(Math.max(end, CAPACITY_MIN, this.#bytes.byteLength * 2));
      this.#bytes.copy(grown, 0, 0, this.#size);
      this.#bytes = grown;
    }
    let place = at;
    for (const part of parts) {
      this.#bytes.set(part, place);
      place += part.byteLength;
    }
    this.#size = Math.max(this.#size, end);
  }

  /** Undoes the bytes `from` to `to` of a change. Returns `from`, which is the length of the part that is kept. */
  #undo({ at, bytes, before }: Change, from: number, to = bytes): number {
    const middle = Math.min(to, Math.max(from, before.byteLength));
    if (middle > from) before.copy(this.#bytes, at + from, from, middle);
    this.#bytes.fill(0, at + middle, at + to);
    return from;
  }

  /** Keeps a random prefix or random sectors of a change, and returns where the kept part ends. */
  #tear(change: Change, chance: Chance): number {
    const { at, bytes } = change;
    if (chance.of(0.5)) return this.#undo(change, chance.whole(0, bytes));
    let kept = 0;
    for (let from = 0; from < bytes;) {
      const to = Math.min(bytes, from + SECTOR_BYTES - ((at + from) % SECTOR_BYTES));
      if (chance.of(0.5)) kept = to;
      else this.#undo(change, from, to);
      from = to;
    }
    return kept;
  }
}

/** Returns the parts of the changes that can still be undone once the bytes `from` to `to` are durable. */
function without(changes: readonly Change[], from: number, to: number): Change[] {
  return changes.flatMap((change) => {
    const { at, before } = change;
    const end = at + change.bytes;
    if (change.isCut || end <= from || at >= to) return [change];
    const parts: Change[] = [];
    if (at < from) parts.push({ ...change, bytes: from - at, before: before.subarray(0, from - at) });
    if (end > to) parts.push({ ...change, at: to, bytes: end - to, before: before.subarray(to - at) });
    return parts;
  });
}
