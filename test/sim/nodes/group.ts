/** All nodes of a run, including those that are joining or were removed. It also tracks which nodes currently serve clients. */
import type { RaftNode } from "../../../cluster/node.ts";
import type { Chance } from "../world/chance.ts";
import type { MemberLife } from "./member-life.ts";
import type { Setting } from "./setting.ts";
import { SimNode, type SimNodeOptions } from "./sim-node.ts";

/** The largest number of node ids that one run may use. */
const IDS_MAX = 8;

export class Group {
  readonly nodes: SimNode[] = [];
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #onLifeEnded: SimNodeOptions["onLifeEnded"];

  /** Called when a node reports that its data is corrupt. */
  onDamaged: (node: SimNode) => void = () => undefined;
  /** Called when a node learns that it is no longer a member. */
  onRetired: () => void = () => undefined;
  onServes: (life: MemberLife) => void = () => undefined;

  constructor(setting: Setting, onLifeEnded: SimNodeOptions["onLifeEnded"]) {
    setting.ledger.downtime = setting.history.time.downtime;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream("group");
    this.#onLifeEnded = onLifeEnded;
    for (const _founder of setting.profile.voters) this.#create("founds");
    this.#watch();
  }

  /** The nodes that have not stopped permanently. */
  get standing(): readonly SimNode[] {
    return this.nodes.filter(({ retired }) => retired === null);
  }

  get mayGrow(): boolean {
    return this.nodes.length < IDS_MAX;
  }

  /** The members according to the newest entry that any node has applied. */
  get members(): readonly SimNode[] {
    return this.nodes.filter(({ id }) => this.#setting.history.isMember(id));
  }

  /** Whether every member still has its original disk, without damage. */
  get isIntact(): boolean {
    return this.members.every((it) => it.generation === 0 && it.damage === null && it.retired === null);
  }

  /** The number of current voters plus the nodes that have asked to become voters. */
  get votersToBe(): number {
    const { history } = this.#setting;
    const isCounted = ({ id, arrival }: SimNode): boolean =>
      history.voters.has(id) || (arrival === "joins as voter" && !history.removed.has(id));
    return this.nodes.filter(isCounted).length;
  }

  serving(): MemberLife[] {
    return this.nodes.flatMap((node) => (node.isServing && node.life !== null ? [node.life] : []));
  }

  /** Returns a random serving node. Every node accepts commands, so it need not be the leader. */
  door(): MemberLife | null {
    const serving = this.serving();
    return serving.length === 0 ? null : this.#chance.pick(serving);
  }

  /** Returns the Raft node of a random serving node. Any of them can make or forward a membership change. */
  raft(): RaftNode | null {
    return this.door()?.raft ?? null;
  }

  /** Inspects a random node periodically. Checking only at the end could miss a violation that a restart has repaired. */
  #watch(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(profile.inspectMs), () => {
      if (world.isCalm) return;
      void this.#chance.pick(this.nodes).inspect();
      this.#watch();
    });
  }

  add(arrival: "joins as voter" | "joins as learner"): SimNode {
    return this.#create(arrival);
  }

  /** Adds the node that replaces `old` under a new id. */
  addReplacement(old: SimNode, id: string, assigned: SimNodeOptions["assigned"]): SimNode {
    return this.#create(old.arrival === "founds" ? "joins as voter" : old.arrival, id, assigned);
  }

  #create(
    arrival: SimNodeOptions["arrival"],
    id = String(this.nodes.length + 1),
    assigned?: SimNodeOptions["assigned"],
  ): SimNode {
    const node = new SimNode({
      id,
      setting: this.#setting,
      arrival,
      assigned,
      door: () => this.door()?.cluster ?? null,
      onDamaged: (damaged) => this.onDamaged(damaged),
      onRetired: () => this.onRetired(),
      onServes: (life) => this.onServes(life),
      onLifeEnded: this.#onLifeEnded,
    });
    this.nodes.push(node);
    return node;
  }
}
