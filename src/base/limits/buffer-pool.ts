/**
 * The memory for the buffers that clients fill: the input and output of connections, request bodies, large responses
 * and uncommitted commands. Each kind may take what the others leave, or a quarter of the pool. Beside other loads,
 * bodies and responses grow only into measured free memory, because the pool's size ignores the state and the garbage.
 */
import { assertInvariant } from "../../../common/errors.js";
import { JangadaError } from "../errors.js";
import { limits } from "./limits.js";

const MIB = 1024 * 1024;
/** The pool's fraction of a process's memory. The copies and the garbage of its data take as much again, or more. */
const MEMORY_RATIO = 1 / 8;
const POOL_BYTES_MIN = 24 * MIB;
/** The fraction of the pool that one kind of buffer may use however full the others are, so that none is starved. */
const RESERVED_RATIO = 1 / 4;
/** The fraction of the pool that one kind of buffer may use even if no memory is spare, so that small messages flow. */
const LEAST_RATIO = 1 / 16;
/** The free memory that the buffers leave, as a fraction of all memory and at most. */
const MARGIN_RATIO = 1 / 5;
const MARGIN_BYTES_MAX = 56 * MIB;
/** Other buffers that hold no more than this are not another load, because one load's commands can take as much. */
const IDLE_BYTES_MAX = limits.queueWorkMax;
/** A payload can be seven times as large in an event stream. */
const PAYLOADS_MIN = 8;
/** Large uploads take turns when they hold this much, and none starts while the complete ones do. */
export const CROWDED_UPLOAD_BYTES = 5 * MIB;

assertInvariant(
  2 * CROWDED_UPLOAD_BYTES + Math.max(limits.batchBytesMax, limits.transactionBodyBytesMax) <= POOL_BYTES_MIN,
  "the paused uploads, the complete ones and the largest body must fit into the pool",
);
assertInvariant(
  2 * 1.5 * limits.historyBytesMax <= POOL_BYTES_MIN,
  "two history pages, half as large again in JSON, must fit into the pool",
);
assertInvariant(
  limits.queueWorkMax <= RESERVED_RATIO * POOL_BYTES_MIN,
  "the commands that the write scheduler lets wait must leave most of the pool to the others",
);

/** Returns the size of the pool for a process with this much memory, which is its own part of the node's. */
export function poolBytesOf(totalBytes: number, payloadBytesMax: number): number {
  return Math.max(POOL_BYTES_MIN, Math.floor(MEMORY_RATIO * totalBytes), PAYLOADS_MIN * payloadBytesMax);
}

/** Returns how much of a process's free memory the buffers may take. The rest is for the copies and garbage of their data. */
export function spareBytesOf(freeBytes: number, totalBytes: number): number {
  return freeBytes - Math.min(MARGIN_BYTES_MAX, MARGIN_RATIO * totalBytes);
}

export class BufferPool {
  readonly bytesMax: number;
  /** The size up to which one kind of buffer need not ask for its limit. */
  readonly reservedBytes: number;
  readonly #leastBytes: number;
  readonly #spareBytes: () => number;
  readonly #usages: (() => number)[] = [];
  #isMemoryNeeded = (): boolean => false;

  /** `spareBytes` measures the memory (see `spareBytesOf`), and may collect a burst's garbage first. */
  constructor(bytesMax = Number.POSITIVE_INFINITY, spareBytes = (): number => Number.POSITIVE_INFINITY) {
    this.bytesMax = bytesMax;
    this.reservedBytes = RESERVED_RATIO * bytesMax;
    this.#leastBytes = LEAST_RATIO * bytesMax;
    this.#spareBytes = spareBytes;
  }

  /** Treats no memory as spare while `isNeeded` returns true, for work that needs much of it and cannot wait. */
  shrinkWhile(isNeeded: () => boolean): void {
    this.#isMemoryNeeded = isNeeded;
  }

  /**
   * Returns the error for a body or response that is too large now. It exists twice while it is parsed or built.
   * `ownBytes` is the size of its buffer.
   */
  refusalOf(bytes: number, ownBytes: number): JangadaError | null {
    if (bytes <= this.#leastBytes || 2 * bytes <= this.#growthBytesMax(this.#usedBytes - ownBytes))
      return null;
    return new JangadaError(
      "overloaded",
      "the node has too little free memory for a request of this size: try again later, or give it more memory",
    );
  }

  /**
   * Adds a kind of buffer, given a function for its size. Returns a function for its current limit. Only a buffer that
   * `canRefuse` gives way to the measured memory, because any other would have to close connections.
   */
  join(usedBytes: () => number, { canRefuse } = { canRefuse: true }): () => number {
    this.#usages.push(usedBytes);
    return () => {
      const ofOthers = this.#usedBytes - usedBytes();
      const byMemory = Math.max(this.#leastBytes, usedBytes() + this.#growthBytesMax(ofOthers));
      const byOthers = Math.max(this.reservedBytes, this.bytesMax - ofOthers);
      return canRefuse ? Math.min(byMemory, byOthers) : byOthers;
    };
  }

  get #usedBytes(): number {
    return this.#usages.reduce((sum, usage) => sum + usage(), 0);
  }

  /**
   * Returns how many bytes a buffer may add, given the size of the other buffers. While those are nearly empty, the
   * measured memory sets no limit, or a node with a large state would never accept a large request.
   */
  #growthBytesMax(ofOthers: number): number {
    const spareBytes = this.#spareBytes();
    if (this.#isMemoryNeeded()) return Number.NEGATIVE_INFINITY;
    return ofOthers > IDLE_BYTES_MAX ? spareBytes : Number.POSITIVE_INFINITY;
  }
}
