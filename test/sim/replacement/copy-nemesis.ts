/**
 * A member's data directory is copied, and later put back. The member knows that it runs on a copy. One member
 * is reverted at a time, because acknowledged entries are lost for certain if all that have them are reverted.
 *
 * Often the revert comes at the worst moment: some voters lag, and those that are up to date are cut off, so
 * that the lagging ones would have a majority with the copy.
 */

import type { Group } from "../nodes/group.js";
import type { Setting } from "../nodes/setting.js";
import type { SimNode } from "../nodes/sim-node.js";
import type { Chance } from "../world/chance.js";

const VOTERS_MIN = 3;
const POLL_MS = 2;
const WORST_MOMENT_CHANCE = 0.6;
/** How long the members stay partitioned, in ticks. An election takes between 10 and 20. */
const PARTITION_TICKS = [30, 70] as const;

export class CopyNemesis {
  isActive = false;
  readonly #setting: Setting;
  readonly #group: Group;
  readonly #replace: (node: SimNode, chance: Chance) => void;

  /** `replace` does what `--auto-replace` does with a member that has stopped with `member_outdated`. */
  constructor(setting: Setting, group: Group, replace: (node: SimNode, chance: Chance) => void) {
    this.#setting = setting;
    this.#group = group;
    this.#replace = replace;
  }

  /** Sometimes begins a revert. Call this only while no membership change is in progress. */
  strike(chance: Chance): void {
    const { history, profile } = this.#setting;
    const { members, isIntact } = this.#group;
    // The copy of a sole founder may predate its peers, and then has no voter to wait for.
    if (profile.voters.length === 1 || history.voters.size < VOTERS_MIN) return;
    if (!isIntact || history.machine.streamTag === "" || !chance.of(profile.revertChance)) return;
    const copied = members.filter(({ copies }) => copies.hasCopy);
    const node = chance.pick(copied.length > 0 && chance.of(0.5) ? copied : members);
    this.isActive = true;
    void this.#revert(node, chance);
  }

  async #revert(node: SimNode, chance: Chance): Promise<void> {
    const { world } = this.#setting;
    if (!node.copies.hasCopy || chance.of(0.3)) {
      node.copies.plan = "copy";
      node.crash("to be copied");
      await this.#until(() => node.copies.plan === null);
    }
    const others = this.#group.members.filter((it) => it !== node && this.#setting.history.voters.has(it.id));
    const lagging = new Set<SimNode>();
    if (chance.of(WORST_MOMENT_CHANCE))
      while (lagging.size < Math.floor(others.length / 2)) lagging.add(chance.pick(others));
    this.#partition([...lagging]);
    await this.#pass(chance.between(...PARTITION_TICKS));
    if (!world.isCalm) {
      node.copies.plan = "revert";
      node.crash("to be reverted");
      if (lagging.size > 0) {
        this.#partition([node, ...lagging]);
        await this.#pass(chance.between(...PARTITION_TICKS));
        this.#partition([]);
      }
      await this.#until(() => node.retired !== null || (node.copies.plan === null && !node.copies.isCopy));
      world.fault(node.retired === null ? "copy catches up" : "copy is outdated");
      if (node.retired !== null) this.#replace(node, chance);
    }
    this.isActive = false;
  }

  /** Separates `side` from all other nodes, and heals every other partition. */
  #partition(side: readonly SimNode[]): void {
    const { world, network } = this.#setting;
    if (world.isCalm) return;
    const rest = this.#group.nodes.filter((node) => !side.includes(node));
    world.tell("net", `heals, and cuts off [${side.map(({ id }) => id)}]`);
    network.heal();
    for (const { id } of side) network.isolate(id, rest);
  }

  #pass(ticks: number): Promise<void> {
    const { world, profile } = this.#setting;
    const endMs = world.nowMs + ticks * profile.tickMs;
    return this.#until(() => world.isCalm || world.nowMs >= endMs);
  }

  async #until(isDone: () => boolean): Promise<void> {
    while (!isDone()) await new Promise<void>((resolve) => this.#setting.world.after(POLL_MS, resolve));
  }
}
