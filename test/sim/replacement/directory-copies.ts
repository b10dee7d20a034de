/** Simulates an operator who copies a node's data directory, and later restores that copy. */
import { copyOf, type Images } from "../disks/sim-disk.ts";
import type { World } from "../world/world.ts";

export class DirectoryCopies {
  /** What the operator does with the directory before the node next starts. */
  plan: "copy" | "revert" | null = null;
  /** Whether the node knows that it runs on a restored copy. A real node stores this flag in its node.json file. */
  isCopy = false;
  #copy: Images | null = null;

  get hasCopy(): boolean {
    return this.#copy !== null;
  }

  /** Carries out the plan, and returns the disk on which the node starts. */
  beforeStart(images: Images, world: World, id: string): Images {
    const { plan } = this;
    this.plan = null;
    if (plan === "copy") this.#copy = duplicate(images);
    if (plan !== "revert" || this.#copy === null) return images;
    world.fault("member reverted to a copy");
    world.tell(`n${id}`, "is reverted to a copy");
    this.isCopy = true;
    return duplicate(this.#copy);
  }
}

function duplicate(images: Images): Images {
  return { ...copyOf(images), files: images.files.duplicate() };
}
