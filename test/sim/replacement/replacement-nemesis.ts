/**
 * Injects a fault in which a member loses its disk and is replaced automatically. Only one member is replaced at a
 * time. Any step of the replacement may be followed by another fault: a crash, a partition, the loss of the new disk,
 * or the return of the old disk.
 */

import type { Group } from "../nodes/group.ts";
import type { Setting } from "../nodes/setting.ts";
import type { SimNode } from "../nodes/sim-node.ts";
import type { Chance } from "../world/chance.ts";
import { machineOf } from "../world/sim-network.ts";
import { EmptyProcess, REDIAL_TICKS } from "./empty-process.ts";

/** The fraction of the membership faults that are replacements, while the cluster can afford one. */
const REPLACEMENT_CHANCE = 0.3;
const STEP_FAULT_CHANCE = 0.4;
const VOTERS_MIN = 3;
const POLL_MS = 2;

export class ReplacementNemesis {
  readonly #setting: Setting;
  readonly #group: Group;
  #current: Replacement | null = null;

  constructor(setting: Setting, group: Group) {
    this.#setting = setting;
    this.#group = group;
  }

  get isActive(): boolean {
    return this.#current?.isDone === false;
  }

  /** Sometimes begins a replacement. Call this only while no other membership change is in progress. */
  strike(chance: Chance): void {
    const { history, profile } = this.#setting;
    const { members, isIntact } = this.#group;
    if (!isIntact || history.voters.size < VOTERS_MIN || history.machine.streamTag === "") return;
    if (!chance.of(REPLACEMENT_CHANCE)) return;
    const node = chance.pick(members);
    // Skip a node that founded the cluster alone. It is configured without peers, so during a partition it would found a new cluster.
    if (node.life === null || profile.voters.join() === machineOf(node.id)) return;
    this.replace(node, chance);
  }

  /** Restarts a member with an empty directory. */
  replace(node: SimNode, chance: Chance): void {
    this.#current = new Replacement(this.#setting, this.#group, node, chance);
  }
}

class Replacement {
  isDone = false;
  readonly #setting: Setting;
  readonly #group: Group;
  readonly #chance: Chance;
  readonly #machine: string;
  /** The member that last ran on the machine. It stays stopped while the empty replacement process runs there. */
  #node: SimNode;
  #empty: EmptyProcess | null = null;
  #disks = 0;
  #step = "";

  constructor(setting: Setting, group: Group, node: SimNode, chance: Chance) {
    this.#setting = setting;
    this.#group = group;
    this.#chance = chance;
    this.#machine = machineOf(node.id);
    this.#node = node;
    this.#loseDisk();
    this.#poll();
  }

  #loseDisk(): void {
    const setting = this.#setting;
    this.#empty?.kill();
    this.#node.retired = "its disk is lost";
    this.#node.crash("and loses its disk", "disk wiped");
    this.#disks += 1;
    const tag = `empty-${Math.round(setting.world.nowMs)}-${this.#disks}`;
    this.#empty = new EmptyProcess({
      setting,
      id: this.#machine,
      tag,
      onAssigned: ({ nodeId, ticket }) => {
        setting.world.fault("member replaces itself");
        this.#empty = null;
        this.#node = this.#group.addReplacement(this.#node, nodeId, { tag, ticket });
        void this.#node.start();
      },
    });
    this.#empty.restart(this.#chance.between(5, 100));
  }

  #poll(): void {
    const { world, history } = this.#setting;
    const { id, arrival } = this.#node;
    const here = (ids: Iterable<string>): string[] =>
      [...ids].filter((it) => machineOf(it) === this.#machine);
    const voters = here(history.voters);
    const learners = here(history.learners);
    const step = `${this.#empty === null ? id : "empty"}, voters ${voters}, learners ${learners}`;
    if (step !== this.#step && !world.isCalm && this.#chance.of(STEP_FAULT_CHANCE))
      this.#injectFault(learners);
    this.#step = step;
    if (this.#empty === null) {
      world.check(!history.removed.has(id), () => `a replacement removes node ${id}, which has its disk`);
      const hasRole = arrival === "joins as learner" || voters.includes(id);
      this.isDone = hasRole && voters.length + learners.length === 1;
    }
    if (!this.isDone) world.after(POLL_MS, () => this.#poll());
  }

  #injectFault(learners: readonly string[]): void {
    const { world } = this.#setting;
    const leader = this.#group.nodes.find(({ life }) => life?.raft.isLeader);
    const isSuccessorAdded = this.#disks === 1 && learners.some((id) => id !== this.#node.id);
    const what = this.#chance.unit();
    const mayReturn = isSuccessorAdded && !this.#node.copies.isCopy;
    if (this.#empty !== null && mayReturn && this.#chance.of(0.3)) {
      world.fault("old disk returns during a replacement");
      this.#empty.kill();
      this.#empty = null;
      void this.#node.revive();
    } else if (what < 0.2) leader?.crash("during a replacement", "crash during a replacement");
    else if (what < 0.4) this.#crash();
    else if (what < 0.55) this.#isolate(leader?.id ?? this.#machine);
    else if (what < 0.8) this.#isolate(this.#machine);
    else if (this.#empty !== null || this.#node.life !== null) {
      world.fault("disk wiped during a replacement");
      this.#loseDisk();
    }
  }

  #crash(): void {
    this.#setting.world.fault("crash during a replacement");
    if (this.#empty === null) this.#node.crash("during its replacement");
    else this.#empty.restart(this.#chance.between(5, 300));
  }

  /** Isolates a machine, often for longer than an empty node waits for a peer to connect. */
  #isolate(id: string): void {
    const { world, network, profile } = this.#setting;
    world.fault("partition during a replacement");
    world.tell("net", `cuts off ${id}`);
    network.isolate(id, this.#group.nodes);
    world.after(this.#chance.between(5, 3 * REDIAL_TICKS) * profile.tickMs, () => {
      if (!world.isCalm) network.heal();
    });
  }
}
