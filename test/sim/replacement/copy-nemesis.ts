/**
 * Injects a fault in which an operator copies a member's data directory, and later restarts the member from that old
 * copy. The member can tell that it runs on a copy. Only one member is reverted at a time, because reverting all
 * members that have an acknowledged entry would lose that entry.
 *
 * The fault is often combined with a partition that cuts off the up-to-date voters. The reverted member and the lagging
 * voters would then be enough to elect a leader, which is the most dangerous case.
 */

import type { Group } from "../nodes/group.ts";
import type { Setting } from "../nodes/setting.ts";
import type { SimNode } from "../nodes/sim-node.ts";
import type { Chance } from "../world/chance.ts";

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

  /** Creates the fault injector. It calls `replace` for a member that stops with `member_outdated`, in place of `--auto-replace`. */
  constructor(setting: Setting, group: Group, replace: (node: SimNode, chance: Chance) => void) {
    this.#setting = setting;
    this.#group = group;
    this.#replace = replace;
  }

  /** Sometimes starts to revert a member's data directory to a copy. Call this only while no membership change is in progress. */
  strike(chance: Chance): void {
    const { history, profile } = this.#setting;
    const { members, isIntact } = this.#group;
    // Skip a cluster that one node founded. A copy of that node may date from before its peers joined, and would then run alone.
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
