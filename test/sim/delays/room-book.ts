/** The leader's word on room, against the disks. The other books hold the machine to that word. */

import { ADMISSION_SINCE } from "../../../src/state-machine/cluster-version.js";
import type { Envelope } from "../../../src/state-machine/command.js";
import type { Proposal } from "../order/proposals.js";
import type { World } from "../world.js";

export class RoomBook {
  readonly #world: World;
  /** By node, since when its disk is full; `null` while it has room. */
  readonly #disks = new Map<string, () => number | null>();
  /** When an entry was last committed under an older behaviour. */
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

  /** `behaviour` is that of the entry before. Whichever node appended the entry, it did so between the proposal and now. */
  applied({ lacksCapacity }: Envelope, { atMs }: Proposal, behaviour: number): void {
    const world = this.#world;
    if (behaviour < ADMISSION_SINCE) this.#olderMs = world.nowMs;
    if (lacksCapacity) world.counts["entries without room"] += 1;
    const wereFull = [...this.#disks.values()].every((sinceMs) => (sinceMs() ?? atMs) < atMs);
    world.check(
      lacksCapacity === true || !wereFull || atMs <= this.#olderMs,
      () => "room: an entry may publish what is due, though every disk is full",
    );
  }
}
