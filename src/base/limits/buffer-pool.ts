/**
 * The memory for the buffers that clients fill: the input and output of connections (protocols/buffer-budget.ts), large
 * packets, bodies and responses (protocols/transfer-queue.ts), and uncommitted commands. Each kind may use what the
 * others leave, and has a minimum so that it is never starved.
 */
import { assertInvariant } from "../../../common/errors.ts";
import { limits } from "./limits.ts";

const MIB = 1024 * 1024;
/** The pool's fraction of a process's memory. The copies and the garbage of its data take as much again, or more. */
const MEMORY_RATIO = 1 / 8;
const POOL_BYTES_MIN = 24 * MIB;
/** A payload can be seven times as large in an event stream. */
const PAYLOADS_MIN = 8;
/** The fraction of the pool that connections or large transfers may use, however full the pool and the memory are. */
const LEAST_RATIO = 1 / 5;
/** The fraction of the pool that connections may use while there is memory, because they cannot wait for it. */
const CONNECTIONS_RATIO = 1 / 2;
/** The free memory that the buffers leave for garbage and other work, as a fraction of all memory and at most. */
const MARGIN_RATIO = 1 / 5;
const MARGIN_BYTES_MAX = 56 * MIB;
/** The fraction of that margin that suffices while one kind of buffer is the only load. */
const SINGLE_LOAD_RATIO = 1 / 4;
/** A large transfer's data exists this many times while it is parsed, built or submitted. */
const COPIES = 2;

assertInvariant(
  LEAST_RATIO > 1 / PAYLOADS_MIN,
  "the largest message must get through however full the pool is",
);
assertInvariant(
  limits.queueWorkMax + Math.max(limits.batchBytesMax, limits.transactionBodyBytesMax) <= POOL_BYTES_MIN,
  "the largest write must fit into the pool beside the commands that wait for their commit",
);
assertInvariant(
  2 * 1.5 * limits.historyBytesMax <= POOL_BYTES_MIN,
  "two history pages, half as large again in JSON, must fit into the pool",
);

/** Returns the size of the pool for a process with this much memory, which is its own part of the node's. */
export function poolBytesOf(totalBytes: number, payloadBytesMax: number): number {
  return Math.max(POOL_BYTES_MIN, Math.floor(MEMORY_RATIO * totalBytes), PAYLOADS_MIN * payloadBytesMax);
}

/** The memory of the process. */
export interface MeasuredMemory {
  readonly totalBytes: number;
  /** Measures the free memory if that is due, and may collect a burst's garbage first. */
  freeBytes(): number;
}

const UNLIMITED: MeasuredMemory = { totalBytes: 0, freeBytes: () => Number.POSITIVE_INFINITY };

export class BufferPool {
  readonly bytesMax: number;
  /** The size up to which a kind of buffer is never limited. */
  readonly leastBytes: number;
  readonly #memory: MeasuredMemory;
  readonly #usages: (() => number)[] = [];
  #isMemoryNeeded = (): boolean => false;

  constructor(bytesMax = Number.POSITIVE_INFINITY, memory = UNLIMITED) {
    this.bytesMax = bytesMax;
    this.leastBytes = LEAST_RATIO * bytesMax;
    this.#memory = memory;
  }

  /** Adds a kind of buffer, given a function for its size. */
  join(usedBytes: () => number): void {
    this.#usages.push(usedBytes);
  }

  /** Treats no memory as spare while `isNeeded` returns true, for work that needs much of it and cannot wait. */
  shrinkWhile(isNeeded: () => boolean): void {
    this.#isMemoryNeeded = isNeeded;
  }

  get usedBytes(): number {
    return this.#usages.reduce((sum, usage) => sum + usage(), 0);
  }

  /** Whether a load has used up the spare memory, so that background work should not take more. */
  get isMemoryShort(): boolean {
    return !this.isIdleBesides(0) && this.#spareBytes(0) < 0;
  }

  /** Returns the limit for the buffers of connections, which hold `ownBytes`. */
  connectionBytesMax(ownBytes: number): number {
    const byOthers = Math.max(CONNECTIONS_RATIO * this.bytesMax, this.bytesMax - (this.usedBytes - ownBytes));
    return Math.min(byOthers, Math.max(this.leastBytes, ownBytes + this.#spareBytes(ownBytes)));
  }

  /** Returns whether the measured memory suffices to handle this much data, for a kind that holds `ownBytes`. */
  hasMemoryFor(bytes: number, ownBytes: number): boolean {
    return COPIES * bytes <= this.#spareBytes(ownBytes);
  }

  /** Returns whether the pool holds nothing besides `ownBytes` and the commands that one busy client can cause. */
  isIdleBesides(ownBytes: number): boolean {
    return this.usedBytes - ownBytes <= limits.queueWorkMax && !this.#isMemoryNeeded();
  }

  /** Measures by how much a kind of buffer may grow. The pool's size ignores the state and the garbage. */
  #spareBytes(ownBytes: number): number {
    const marginBytes = Math.min(MARGIN_BYTES_MAX, MARGIN_RATIO * this.#memory.totalBytes);
    const ratio = this.isIdleBesides(ownBytes) ? SINGLE_LOAD_RATIO : 1;
    const spareBytes = this.#memory.freeBytes() - ratio * marginBytes;
    return this.#isMemoryNeeded() ? Number.NEGATIVE_INFINITY : spareBytes;
  }
}
