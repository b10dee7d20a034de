/**
 * Injects membership changes: nodes are added, removed, replaced, promoted or wiped, and leadership is transferred.
 * Nodes marked for removal are removed one at a time, through any serving node, and only while enough voters remain.
 */

import type { NodeId } from "../../../cluster/base/types.ts";
import type { RaftNode } from "../../../cluster/node.ts";
import type { Group } from "../nodes/group.ts";
import type { Setting } from "../nodes/setting.ts";
import type { SimNode } from "../nodes/sim-node.ts";
import { isAlone } from "../profile.ts";
import { CopyNemesis } from "../replacement/copy-nemesis.ts";
import { ReplacementNemesis } from "../replacement/replacement-nemesis.ts";
import type { Chance } from "../world/chance.ts";
import { addressOf } from "../world/sim-network.ts";

/** The number of voters that must remain, unless the cluster was founded with fewer. */
const VOTERS_MIN = 3;
/** A disk may be lost only if the cluster has this many voters. A smaller cluster would lose its majority. */
const LOSS_VOTERS_MIN = 3;
const VOTERS_MAX = 5;
const LOOK_MS = 40;
/** The timeout for a membership request, because the node that received it may have crashed. */
const PATIENCE_MS = 2_000;

export class MembershipNemesis {
  readonly #setting: Setting;
  readonly #group: Group;
  readonly #chance: Chance;
  /** The random stream of the current fault. */
  #luck: Chance;
  /** The nodes that are marked for removal. */
  readonly #doomed = new Set<SimNode>();
  /** The marked nodes whose removal has been requested, and so may take effect at any moment. */
  readonly #going = new Set<SimNode>();
  /** The learners whose promotion is retried until it succeeds. */
  readonly #promoted = new Set<SimNode>();
  readonly #replacements: ReplacementNemesis;
  readonly #copies: CopyNemesis;
  #isAsking = false;
  readonly #votersMin: number;

  constructor(setting: Setting, group: Group) {
    this.#setting = setting;
    this.#group = group;
    this.#chance = setting.world.chance.stream("membership");
    this.#luck = this.#chance;
    this.#replacements = new ReplacementNemesis(setting, group);
    this.#copies = new CopyNemesis(setting, group, (node, chance) =>
      this.#replacements.replace(node, chance),
    );
    this.#votersMin = Math.min(VOTERS_MIN, setting.profile.voters.length);
    if (!isAlone(setting.profile)) this.#look();
  }

  /** Whether no removal or replacement is pending, and every joining node has joined. */
  get isSettled(): boolean {
    const { history } = this.#setting;
    const isIn = (node: SimNode): boolean =>
      history.voters.has(node.id) || (history.learners.has(node.id) && node.arrival === "joins as learner");
    return !this.#isReplacing && this.#doomed.size === 0 && this.#group.standing.every(isIn);
  }

  /** Whether a replacement is running, or a removal is committed but not yet confirmed as durable on the other members. */
  get isTakingOut(): boolean {
    if (this.#isReplacing) return true;
    return [...this.#doomed].some(({ id }) => this.#setting.history.removed.has(id));
  }

  /** Whether a member is being replaced automatically, or is being reverted to a copy of its data, which may lead to a replacement. */
  get #isReplacing(): boolean {
    return this.#replacements.isActive || this.#copies.isActive;
  }

  /** Returns whether the node is expected to stay a member. */
  stays(node: SimNode): boolean {
    const { retired, damage, generation } = node;
    return retired === null && damage === null && generation === 0 && !this.#doomed.has(node);
  }

  strike(chance: Chance): void {
    if (this.isSettled) this.#copies.strike(chance.stream("copy"));
    if (this.isSettled) this.#replacements.strike(chance.stream("replacement"));
    if (this.#isReplacing) return;
    this.#luck = chance;
    const what = chance.unit();
    if (what < 0.25) this.#add("joins as voter");
    else if (what < 0.4) this.#add("joins as learner");
    else if (what < 0.6) this.#doom(chance.pick(this.#group.members));
    else if (what < 0.7) this.#replace(chance.pick(this.#group.members));
    else if (what < 0.8) this.#wipe(chance.pick(this.#group.members));
    else if (what < 0.9) this.#transfer();
    else if (what < 0.95) this.#promote();
    else this.#revive();
  }

  #add(arrival: "joins as voter" | "joins as learner"): SimNode | null {
    const { history, world } = this.#setting;
    const isFull = arrival === "joins as voter" && this.#group.votersToBe >= VOTERS_MAX;
    if (isFull || !this.#group.mayGrow || history.machine.streamTag === "") return null;
    const node = this.#group.add(arrival);
    world.fault("member added");
    world.tell("group", `node ${node.id} ${arrival}`);
    if (this.#luck.of(0.3)) {
      // Add the member before its process has started.
      const member = { peer: addressOf(node.id), tag: "", wantsVote: arrival === "joins as voter" };
      this.#ask((raft) => raft.changes.add(node.id, member));
    }
    world.after(this.#luck.between(0, 100), () => void node.start());
    return node;
  }

  #replace(old: SimNode): void {
    if (!this.#mayDoom(old)) return;
    const arrival = old.arrival === "joins as learner" ? "joins as learner" : "joins as voter";
    if (this.#add(arrival) === null) return;
    this.#setting.world.fault("member replaced");
    this.#doomed.add(old);
  }

  #mayDoom(node: SimNode): boolean {
    return this.#setting.history.machine.streamTag !== "" && !this.#doomed.has(node);
  }

  #doom(node: SimNode): void {
    if (!this.#mayDoom(node)) return;
    if (!this.#canBeSpared(node)) return;
    this.#setting.world.tell("group", `node ${node.id} is to go`);
    this.#doomed.add(node);
  }

  /** Returns whether enough voters remain without this node and those already marked for removal. */
  #canBeSpared(node: SimNode): boolean {
    const wantsVote = ({ arrival }: SimNode): boolean => arrival !== "joins as learner";
    const { members } = this.#group;
    const damaged = members.filter(({ damage }) => damage !== null && damage !== node.damage);
    const doomed = [...new Set([...this.#doomed, ...damaged])].filter(wantsVote).length;
    return !wantsVote(node) || this.#group.votersToBe - doomed > this.#votersMin;
  }

  /** Wipes a node's disk. Only one disk is lost at a time, because a second loss could lose the majority. */
  #wipe(node: SimNode): void {
    if (!this.mayBeLost(node)) return;
    node.wipe();
    this.#doomed.add(node);
  }

  /** Returns whether the node may lose its disk, and adds a voter if needed. Only one disk may be lost at a time. */
  mayBeLost(node: SimNode): boolean {
    const { members } = this.#group;
    const { history, profile } = this.#setting;
    // A node that founded the cluster alone would found a new cluster if it restarted with an empty disk.
    const isFounder = profile.voters.length === 1 && profile.voters.includes(node.id);
    const goingToo = [...this.#going].filter(
      (other) => other !== node && history.voters.has(other.id),
    ).length;
    if (isFounder || this.isTakingOut || history.voters.size - goingToo < LOSS_VOTERS_MIN) return false;
    const isOneLost = members.some(({ generation, damage }) => generation > 0 || damage !== null);
    if (isOneLost || !this.#mayDoom(node) || node.retired !== null) return false;
    return this.#canBeSpared(node) || this.#add("joins as voter") !== null;
  }

  /** Wipes the node's disk and marks it for removal. It is never restarted. */
  lose(node: SimNode, why = "its disk is damaged"): void {
    node.wipe();
    node.retired = why;
    if (!this.#setting.history.removed.has(node.id)) this.#doomed.add(node);
  }

  #transfer(): void {
    const to = this.#luck.of(0.5) ? "" : this.#luck.pick([...this.#setting.history.voters]);
    this.#setting.world.fault("leadership transferred");
    this.#ask((raft) => raft.changes.transfer(to));
  }

  #promote(): void {
    const learners = [...this.#setting.history.learners];
    if (learners.length === 0 || this.#group.votersToBe >= VOTERS_MAX) return;
    const node = this.#group.nodes.find(({ id }) => id === learners[0]);
    if (node === undefined || node.arrival !== "joins as learner" || this.#doomed.has(node)) return;
    node.arrival = "joins as voter";
    this.#setting.world.fault("learner promoted");
    this.#promoted.add(node);
  }

  /** Restarts a removed node, as an operator might who does not know of the removal. */
  #revive(): void {
    const removed = this.#group.nodes.filter(({ isDown, retired }) => isDown && retired === "member_removed");
    if (removed.length === 0) return;
    const node = this.#luck.pick(removed);
    if (this.#luck.of(0.5)) {
      // A new machine gets the old node's id.
      node.wipe();
      node.arrival = "joins as voter";
      this.#setting.world.fault("removed member's id on a new disk");
    } else this.#setting.world.fault("removed member comes back");
    void node.revive();
  }

  #look(): void {
    const { history, world } = this.#setting;
    for (const node of this.#group.standing)
      if (this.#isForgotten(node)) this.lose(node, "nobody whom it knows is left");
    for (const node of this.#promoted) {
      if (!history.learners.has(node.id)) this.#promoted.delete(node);
      else if (this.#chance.of(0.3)) this.#ask((raft) => raft.changes.promote(node.id));
    }
    // Remove a wiped node first, because the cluster is already one member short.
    const [next] = [...this.#doomed].sort((a, b) => b.generation - a.generation);
    if (next !== undefined && this.#mayGo(next.id) && !this.#isAsking) this.#remove(next);
    world.after(LOOK_MS, () => this.#look());
  }

  /** Returns whether a removed node knows only peers that were removed too. No one can then tell it of its removal. */
  #isForgotten({ id, life }: SimNode): boolean {
    const { history } = this.#setting;
    const known = life?.raft.peers() ?? [];
    return history.removed.has(id) && known.length > 0 && !known.some((peer) => history.isMember(peer.id));
  }

  #mayGo(id: NodeId): boolean {
    const { voters, learners, removed } = this.#setting.history;
    return removed.has(id) || learners.has(id) || (voters.has(id) && voters.size > this.#votersMin);
  }

  #isRemoved(node: SimNode): void {
    this.#doomed.delete(node);
    this.#going.delete(node);
    this.#setting.world.fault("member removed");
  }

  /** Requests a removal. It is retried until a request succeeds, even if the node is already removed by then. */
  #remove(node: SimNode): void {
    this.#going.add(node);
    this.#ask(async (raft) => {
      await raft.changes.remove(node.id);
      if (this.#doomed.has(node)) this.#isRemoved(node);
    }, true);
  }

  #ask(what: (raft: RaftNode) => Promise<unknown>, isRemoval = false): void {
    const raft = this.#group.raft();
    if (raft === null) return;
    const { world } = this.#setting;
    if (isRemoval) this.#isAsking = true;
    const over = (): void => {
      if (isRemoval) this.#isAsking = false;
    };
    const cancel = world.after(PATIENCE_MS, over);
    what(raft)
      .catch((error: unknown) => world.tell("group", `no: ${String(error)}`))
      .finally(() => {
        cancel();
        over();
      });
  }
}
