/** The disks of the members in runs with the default retention settings. Other programs fill and free them at any time. */
import type { DisksProfile } from "../profile.ts";
import type { Chance } from "../world/chance.ts";
import type { World } from "../world/world.ts";

/** Other programs leave this much free, so that the Raft log and rewrites go on. */
const FREE_BYTES_MIN = 20_000;

export class SharedDisk {
  readonly totalBytes: number;
  /** The highest value of `availableBytes` so far. */
  mostAvailableBytes: number;
  #foreignBytes: number;
  /** The most that other programs have used since `takeLeastAvailable` was last called. */
  #peakBytes = 0;

  constructor(world: World, { sizes, changeMs }: DisksProfile, chance: Chance, storedBytes: () => number) {
    this.totalBytes = chance.pick(sizes);
    this.#foreignBytes = this.totalBytes * chance.pick([0, 0.5, 0.9]);
    this.mostAvailableBytes = this.availableBytes;
    const change = (): void => {
      const mostBytes = Math.max(0, this.totalBytes - storedBytes() - FREE_BYTES_MIN);
      const kept = this.#foreignBytes;
      this.#foreignBytes = chance.pick([kept, kept, mostBytes, Math.floor(mostBytes * chance.unit())]);
      this.#peakBytes = Math.max(this.#peakBytes, this.#foreignBytes);
      this.mostAvailableBytes = Math.max(this.mostAvailableBytes, this.availableBytes);
      world.after(chance.around(changeMs), change);
    };
    world.after(chance.around(changeMs), change);
  }

  /** The space that other programs leave for the member's messages, including those that it has. */
  get availableBytes(): number {
    return this.totalBytes - this.#foreignBytes;
  }

  /** Returns the least value of `availableBytes` since the last call. */
  takeLeastAvailable(): number {
    const peakBytes = Math.max(this.#peakBytes, this.#foreignBytes);
    this.#peakBytes = this.#foreignBytes;
    return this.totalBytes - peakBytes;
  }
}
