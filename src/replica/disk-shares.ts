/** Computes each user's disk quota. The last free space is kept for the users that write little. */
import { COPIES } from "../../cluster/disk-pressure.js";
import type { Machine } from "../state-machine/machine.js";
import { THRESHOLDS } from "./admission/thresholds.js";

export interface DiskRoom {
  /** What is left before the member's disk is full. */
  readonly spareBytes: number;
  /** See `DiskBounds.shared`. */
  readonly sharedBytes: number;
  /** The members and edges, at each of which one user may submit at the same moment. */
  readonly processes: number;
}

export interface DiskSharesOptions {
  /** A getter because a snapshot replaces the machine. */
  readonly machine: () => Pick<Machine, "access" | "holdings">;
  /** `undefined` on an edge whose member does not say. */
  readonly room: () => DiskRoom | undefined;
}

const { reservedCopies } = THRESHOLDS.disk;
const RESERVING_POOLS = Object.keys(reservedCopies) as (keyof typeof reservedCopies)[];

export class DiskShares {
  readonly #options: DiskSharesOptions;

  constructor(options: DiskSharesOptions) {
    this.#options = options;
  }

  /** See `DiskSharesOptions.room`. */
  get room(): DiskRoom | undefined {
    return this.#options.room();
  }

  /** The bytes that the user's commands in flight at this process may have. */
  roomOf(user: string, marginRatio = 1): number {
    const { room } = this;
    if (room === undefined) return Number.POSITIVE_INFINITY;
    const { spareBytes, sharedBytes, processes } = room;
    const { access, holdings } = this.#options.machine();
    if (!access.hasSeveralUsers) return spareBytes / COPIES;
    const holding = holdings.of(user);
    const leftToOthers = Math.min(
      sharedBytes,
      holdings.written.partOf(user, sharedBytes) + holding.memoryBytes,
    );
    const reservedBytes = RESERVING_POOLS.reduce(
      (sum, pool) => sum + reservedCopies[pool] * holding[pool],
      0,
    );
    return (spareBytes - marginRatio * (leftToOthers + reservedBytes)) / (COPIES * processes);
  }
}
