/** The edges and workers of a run. A process that ends is replaced under a new name, and a worker ends together with its node. */
import type { Group } from "../nodes/group.ts";
import type { Life } from "../nodes/life.ts";
import type { MemberLife } from "../nodes/member-life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";
import { EdgeLife } from "./edge-life.ts";

export class Edges {
  /** The edges and workers whose process is running. */
  all: readonly EdgeLife[] = [];
  readonly #setting: Setting;
  readonly #group: Group;
  readonly #chance: Chance;
  readonly #onLifeEnded: (life: Life) => void;
  #born = 0;

  constructor(setting: Setting, group: Group, onLifeEnded: (life: Life) => void) {
    this.#setting = setting;
    this.#group = group;
    this.#chance = setting.world.chance.stream("edges");
    this.#onLifeEnded = onLifeEnded;
  }

  start(): void {
    const { apart, workers } = this.#setting.profile.edges;
    for (let left = apart; left > 0; left -= 1) this.#startLater(null);
    this.#group.onServes = (node) => {
      if (Number(node.id) <= workers) this.#startLater(node);
    };
  }

  serving(): readonly EdgeLife[] {
    return this.all.filter(({ isServing }) => isServing);
  }

  /** Describes how the state's list of edges differs from the running edges, or is `null`. */
  get difference(): string | null {
    const { world, history } = this.#setting;
    const { edges } = history;
    for (const name of edges.admitted.keys())
      if (!this.all.some(({ id }) => id === name)) return `the state does not forget ${name}, which is dead`;
    for (const { id, isServing, isFed, incarnation, scope, link } of this.all) {
      const isFaulty = scope.pausedUntilMs > world.nowMs || link?.atEdge.isMute || link?.atMember.isMute;
      if (isFaulty) return `${id} has not left a silent link`;
      if (!isFed) return `${id} has no member`;
      if (!isServing || incarnation !== edges.admitted.get(id)) return `${id} is not admitted`;
    }
    return null;
  }

  /** Kills an edge. With `isSilent` its machine fails too, so its member does not see the connection close. */
  end(edge: EdgeLife, isSilent: boolean): void {
    if (!edge.scope.alive) return;
    this.#setting.world.tell(edge.id, `is gone${isSilent ? " with its machine" : ""}`);
    edge.scope.alive = false;
    edge.isServing = false;
    if (edge.link !== null) edge.link.atEdge.isMute ||= isSilent;
    edge.link?.atEdge.close();
    this.all = this.all.filter((other) => other !== edge);
    this.#onLifeEnded(edge);
    this.#startLater(edge.node);
    // A node sees its worker's process exit, and reports that without waiting for the leader's timeout.
    const { id, node } = edge;
    const incarnation = node?.replica.machine.origins.lastOf(id).incarnation ?? 0;
    if (node?.scope.alive === true && incarnation !== 0)
      this.#setting.world.after(
        0,
        () => node.submit({ kind: "node-down", node: id, incarnation }, () => undefined),
        node.scope,
      );
  }

  stop(edge: EdgeLife): void {
    this.#setting.world.tell(edge.id, "stops");
    edge.stop().then(
      () => this.end(edge, false),
      (error: unknown) => this.#setting.world.fail(`${edge.id} does not stop: ${String(error)}`),
    );
  }

  /** Ends a dead member's workers and links. After a power loss, the member's edges do not see their connections close. */
  memberEnded(member: MemberLife, isPowerLoss: boolean): void {
    for (const edge of this.all) {
      const end = edge.link?.atMember;
      if (edge.node === member) this.end(edge, isPowerLoss);
      else if (end?.process === member) {
        end.isMute ||= isPowerLoss;
        end.close();
      }
    }
  }

  #startLater(node: MemberLife | null): void {
    const { world, profile } = this.#setting;
    const delayMs = world.isCalm ? 0 : this.#chance.around(2 * profile.tickMs);
    world.after(delayMs, () => this.#start(node), node?.scope);
  }

  #start(node: MemberLife | null): void {
    const setting = this.#setting;
    this.#born += 1;
    const edge = new EdgeLife({
      name: node === null ? `edge-${this.#born}` : `worker-${node.id}-1-t${this.#born}`,
      setting,
      node,
      members: node === null ? setting.profile.voters.map((_, at) => String(at)) : ["its node"],
      // Each address always leads to a current node, as if the operator updated a DNS name whenever a member is replaced.
      memberAt: (address) => {
        const { standing } = this.#group;
        return standing[Number(address) % standing.length]?.life ?? null;
      },
    });
    this.all = [...this.all, edge];
    edge.start().catch((error: unknown) => setting.world.fail(`${edge.id} does not start: ${String(error)}`));
  }
}
