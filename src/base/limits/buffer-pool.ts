/**
 * The memory for the buffers that clients fill: the input and output of connections, request bodies, large responses
 * and uncommitted commands. Each kind may take what the others leave, and a quarter of the pool in any case.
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
/** The fraction of the pool that each kind of buffer may use while the node needs the memory for itself. */
const SHRUNK_RATIO = 1 / 8;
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

export class BufferPool {
  readonly bytesMax: number;
  /** The size up to which one kind of buffer need not ask for its limit. */
  readonly reservedBytes: number;
  readonly #onGrowth: () => void;
  readonly #usages: (() => number)[] = [];
  #isShrunk = (): boolean => false;

  /** `onGrowth` is called whenever a buffer asks for its limit, so that a burst's garbage can be collected in time. */
  constructor(bytesMax = Number.POSITIVE_INFINITY, onGrowth = (): void => undefined) {
    this.bytesMax = bytesMax;
    this.reservedBytes = RESERVED_RATIO * bytesMax;
    this.#onGrowth = onGrowth;
  }

  /** Shrinks the pool while `isNeeded` returns true, for work that needs much memory and cannot wait. */
  shrinkWhile(isNeeded: () => boolean): void {
    this.#isShrunk = isNeeded;
  }

  /** Returns the error for one body or response that is too large now. Usually it may exceed the limit if it is alone. */
  refusalOf(bytes: number): JangadaError | null {
    if (bytes <= SHRUNK_RATIO * this.bytesMax || !this.#isShrunk()) return null;
    return new JangadaError(
      "overloaded",
      "the node is catching up, and has no memory for a request of this size meanwhile: try again later, or use another node",
    );
  }

  /** Adds a kind of buffer, given a function for its size. Returns a function for its current limit. */
  join(usedBytes: () => number): () => number {
    this.#usages.push(usedBytes);
    return () => {
      this.#onGrowth();
      if (this.#isShrunk()) return SHRUNK_RATIO * this.bytesMax;
      const ofOthers = this.#usages.reduce((sum, usage) => (usage === usedBytes ? sum : sum + usage()), 0);
      return Math.max(this.reservedBytes, this.bytesMax - ofOthers);
    };
  }
}
