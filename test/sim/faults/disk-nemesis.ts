/**
 * Injects disk faults: failed calls, a full disk, no file descriptors, long stalls and corruption. A node must continue
 * correctly, or stop with the matching error. It is then restarted with a healthy disk, or replaced if its data is
 * corrupt.
 */

import type { Group } from "../nodes/group.ts";
import type { Setting } from "../nodes/setting.ts";
import type { SimNode } from "../nodes/sim-node.ts";
import type { Chance } from "../world/chance.ts";
import type { MembershipNemesis } from "./membership-nemesis.ts";

/** The probability that corruption targets the leader, which is the source of snapshots. */
const LEADER_CHANCE = 0.4;

export class DiskNemesis {
  readonly #setting: Setting;
  readonly #group: Group;
  readonly #chance: Chance;
  readonly #membership: MembershipNemesis;
  #isOver = false;

  constructor(setting: Setting, group: Group, membership: MembershipNemesis) {
    this.#membership = membership;
    group.onDamaged = (node) => membership.lose(node);
    this.#setting = setting;
    this.#group = group;
    this.#chance = setting.world.chance.stream("disks");
    const { files } = setting.profile;
    if (files === null) return;
    if (files.faultMs > 0) this.#next(files.faultMs);
    if (files.corruptionMs > 0 && setting.profile.voters.length > 1) this.#nextDamage(files.corruptionMs);
  }

  /** Ends all disk faults, and replaces the nodes whose data is still corrupt. */
  end(): void {
    this.#isOver = true;
    for (const node of this.#group.nodes) {
      node.faults?.heal();
      if (this.#isUndone(node)) continue;
      this.#setting.world.fault("damage latent to the end");
      this.#membership.lose(node);
    }
  }

  /** Returns whether the node's disk is free of injected corruption. */
  #isUndone(node: SimNode): boolean {
    if (node.damage === null) return true;
    if (!node.damage.isGone()) return false;
    this.#setting.world.fault("damage repaired");
    node.damage = null;
    return true;
  }

  #nextDamage(meanMs: number): void {
    this.#setting.world.after(this.#chance.around(meanMs), () => {
      if (this.#isOver) return;
      for (const node of this.#group.nodes) this.#isUndone(node);
      const luck = this.#setting.strokes.next("x");
      if (luck !== null) this.#damage(luck);
      this.#nextDamage(meanMs);
    });
  }

  #next(meanMs: number): void {
    this.#setting.world.after(this.#chance.around(meanMs), () => {
      if (this.#isOver) return;
      const luck = this.#setting.strokes.next("d");
      if (luck !== null) this.#strike(luck);
      this.#next(meanMs);
    });
  }

  #damage(luck: Chance): void {
    const { members, nodes } = this.#group;
    const leader = members.find(({ life }) => life?.raft.status().role === "leader");
    const isLeaders = leader !== undefined && luck.of(LEADER_CHANCE);
    const node = isLeaders ? leader : luck.pick(members.length > 0 ? members : nodes);
    // Usually the node is restarted, because it detects most corruption when it reads its files at startup.
    if (this.#membership.mayBeLost(node) && node.damageDisk(luck) && luck.of(0.7)) {
      node.crash("to come back with a damaged disk");
    }
  }

  #strike(chance: Chance): void {
    const node = chance.pick(this.#group.nodes);
    const { faults } = node;
    if (faults === null) return;
    const what = chance.unit();
    const forMs = chance.between(20, 400);
    if (what < 0.25) faults.arm("disk call fails (EIO)", chance.whole(1, 40));
    else if (what < 0.5) faults.arm("fsync fails (EIO)", chance.whole(1, 8));
    else if (what < 0.65) faults.arm("write done by half", chance.whole(1, 10));
    else if (what < 0.78) faults.fill(forMs);
    else if (what < 0.88) faults.takeDescriptors(forMs);
    else {
      faults.slowDown(forMs);
      this.#setting.world.fault("disk stands still");
      this.#setting.world.tell(`n${node.id}`, `its disk stands still for ${Math.round(forMs)} ms`);
    }
  }
}
