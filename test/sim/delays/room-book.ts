/** Checks that the leader flags its log entries with `lacksCapacity` when all simulated disks are full. Other checkers rely on that flag. */

import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.js";
import type { Envelope } from "../../../src/state-machine/command.js";
import type { Proposal } from "../order/proposals.js";
import type { World } from "../world/world.js";

export class RoomBook {
  readonly #world: World;
  /** For each node, a function that returns when its disk became full, or `null` while the disk has free space. */
  readonly #disks = new Map<string, () => number | null>();
  /** When an entry was last committed under a cluster version that has no `lacksCapacity` flag. */
  #olderMs = 0;

  constructor(world: World) {
    this.#world = world;
  }

  get isEveryDiskFull(): boolean {
    return [...this.#disks.values()].every((sinceMs) => sinceMs() !== null);
  }

  watch(node: string, fullSinceMs: () => number | null): void {
    this.#disks.set(node, fullSinceMs);
  }

  /** Checks that a batch has the flag if every disk has been full since before its proposal. `behaviour` is the cluster version. */
  applied({ lacksCapacity }: Envelope, { atMs }: Proposal, behaviour: number): void {
    const world = this.#world;
    if (behaviour < OLDEST_SERVING_VERSION) this.#olderMs = world.nowMs;
    if (lacksCapacity) world.counts["entries without room"] += 1;
    const wereFull = [...this.#disks.values()].every((sinceMs) => (sinceMs() ?? atMs) < atMs);
    world.check(
      lacksCapacity === true || !wereFull || atMs <= this.#olderMs,
      () => "room: an entry may publish what is due, though every disk is full",
    );
  }
}
