/**
 * Tracks which edges the cluster has admitted, according to the committed log. It checks that no incarnation number is
 * used twice, and that only an edge's current incarnation can change the state. `SessionBook` and `PresenceBook` check
 * what happens to an edge's clients when the edge is gone.
 */
import type { Envelope } from "../../../src/state-machine/command.ts";
import { type Applied, isEdge } from "../../../src/state-machine/effects.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import type { World } from "../world/world.ts";

export class EdgeBook {
  /** The incarnation of each admitted edge, by name. */
  readonly admitted = new Map<string, number>();
  readonly #world: World;
  readonly #machine: Machine;
  readonly #forgotten = new Set<string>();
  #lastIncarnation = 0;

  constructor(world: World, machine: Machine) {
    this.#world = world;
    this.#machine = machine;
  }

  applied({ origin, incarnation, commands }: Envelope, { effects }: Applied): void {
    const world = this.#world;
    world.check(
      !isEdge(origin) || this.admitted.get(origin) === incarnation,
      () => `a batch of ${origin} is applied, though its incarnation ${incarnation} is forgotten`,
    );
    if (isEdge(origin)) world.counts["commands of edges"] += commands.length;
    if (!commands.some(({ kind }) => kind === "admit-edge" || kind === "node-down")) return;
    for (const command of commands) {
      if (command.kind === "admit-edge") this.#admit(command.name);
      else if (command.kind === "node-down") this.#forget(command.node, command.incarnation);
    }
    for (const effect of effects) {
      if (effect.kind === "holds-released" && isEdge(effect.of.node))
        world.counts["edges forgotten with presences"] += 1;
      else if (
        effect.kind === "session-displaced" &&
        effect.reason === "node_down" &&
        isEdge(effect.owner.node)
      )
        world.counts["connections ended with their edge"] += 1;
    }
    this.#compare();
  }

  #admit(name: string): void {
    if (this.admitted.has(name)) return;
    const { incarnation } = this.#machine.origins.lastOf(name);
    this.#world.tell("group", `${name} is admitted as ${incarnation}`);
    this.#world.counts[this.#forgotten.delete(name) ? "edges admitted anew" : "edges admitted"] += 1;
    this.#world.check(
      incarnation > this.#lastIncarnation,
      () => `${name} gets incarnation ${incarnation} after ${this.#lastIncarnation} was given`,
    );
    this.#lastIncarnation = incarnation;
    this.admitted.set(name, incarnation);
  }

  #forget(name: string, incarnation: number): void {
    if (this.admitted.get(name) !== incarnation) return;
    this.#world.tell("group", `${name} is forgotten as ${incarnation}`);
    this.#world.counts["edges forgotten"] += 1;
    this.admitted.delete(name);
    this.#forgotten.add(name);
  }

  #compare(): void {
    const machine = this.#machine;
    const up = machine.nodes.up().flatMap(({ node }) => (isEdge(node) ? [node] : []));
    const due = [...this.admitted.keys()].sort();
    this.#world.check(String(up.sort()) === String(due), () => `[${up}] are up where [${due}] are admitted`);
    for (const name of this.#forgotten)
      this.#world.check(
        machine.origins.lastOf(name).incarnation === 0,
        () => `the state keeps the name of ${name}, which is forgotten`,
      );
  }
}
