/** Checks that the leader flags its log entries with `lacksCapacity` when all simulated disks are full. Other checkers rely on that flag. */

import type { Envelope } from "../../../src/state-machine/command.ts";
import type { Proposal } from "../order/proposals.ts";
import type { World } from "../world/world.ts";

export class RoomBook {
  readonly #world: World;
  /** For each node, a function that returns when its disk became full, or `null` while the disk has free space. */
  readonly #disks = new Map<string, () => number | null>();

  constructor(world: World) {
    this.#world = world;
  }

  get isEveryDiskFull(): boolean {
    return [...this.#disks.values()].every((sinceMs) => sinceMs() !== null);
  }

  watch(node: string, fullSinceMs: () => number | null): void {
    this.#disks.set(node, fullSinceMs);
  }

  /** Checks that a batch has the flag if every disk has been full since before its proposal. */
  applied({ lacksCapacity }: Envelope, { atMs }: Proposal): void {
    const world = this.#world;
    if (lacksCapacity) world.counts["entries without room"] += 1;
    const wereFull = [...this.#disks.values()].every((sinceMs) => (sinceMs() ?? atMs) < atMs);
    world.check(
      lacksCapacity === true || !wereFull,
      () => "room: an entry may publish what is due, though every disk is full",
    );
  }
}
