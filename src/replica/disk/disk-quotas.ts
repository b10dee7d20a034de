/** Computes each user's disk quota. The last of the free space is reserved for users that write little. */
import { COPIES } from "../../../cluster/disk-pressure.ts";
import type { Machine } from "../../state-machine/machine.ts";
import { THRESHOLDS } from "../admission/thresholds.ts";

export interface DiskFreeSpace {
  /** The bytes that can still be written before the member's disk counts as full. */
  readonly spareBytes: number;
  /**
   * The amount of free disk space that is reserved for users that write little. Once only this much is left,
   * writes from the heaviest users are rejected, so that they cannot fill the disk for everyone.
   */
  readonly sharedBytes: number;
  /**
   * The number of processes in the cluster that accept client writes. A user's disk quota is divided by it,
   * because the user may write through all of them at once.
   */
  readonly processes: number;
}

export interface DiskQuotasOptions {
  /**
   * Returns the current state machine. This is a getter because installing a snapshot replaces the instance.
   */
  readonly machine: () => Pick<Machine, "access" | "holdings">;
  /**
   * Returns this node's free disk space. An edge server has no disk, and returns the figure of the Raft
   * member that it follows, or `undefined` if that member sends none.
   */
  readonly freeSpace: () => DiskFreeSpace | undefined;
}

const { reservedCopies } = THRESHOLDS.disk;
const RESERVING_POOLS = Object.keys(reservedCopies) as (keyof typeof reservedCopies)[];

export class DiskQuotas {
  readonly #options: DiskQuotasOptions;

  constructor(options: DiskQuotasOptions) {
    this.#options = options;
  }

  /**
   * This node's free disk space. An edge server has no disk, and uses the figure of the Raft member that it
   * follows, or `undefined` if that member sends none.
   */
  get freeSpace(): DiskFreeSpace | undefined {
    return this.#options.freeSpace();
  }

  /**
   * Returns how many more bytes the user may submit through this process without exceeding its disk quota.
   * The quota requires the user to leave a certain amount of the disk free. `marginRatio` scales that amount:
   * with 0.5, only half as much must stay free.
   */
  freeSpaceOf(user: string, marginRatio = 1): number {
    const { freeSpace } = this;
    if (freeSpace === undefined) return Number.POSITIVE_INFINITY;
    const { spareBytes, sharedBytes, processes } = freeSpace;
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
