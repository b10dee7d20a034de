/** Injects faults into edges, workers and their links. The other fault injectors target the members. */

import type { Group } from "../nodes/group.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";
import { wrongClock } from "../world/sim-clock.ts";
import type { EdgeLife } from "./edge-life.ts";
import type { Edges } from "./edges.ts";

/** The longest time, in heartbeats, until the leader drops a silent edge. It is the sum of three timeouts on the member and the leader. */
const FORGOTTEN_BEATS = 26;

export class EdgeNemesis {
  readonly #setting: Setting;
  readonly #group: Group;
  readonly #edges: Edges;
  readonly #chance: Chance;

  constructor(setting: Setting, group: Group, edges: Edges) {
    this.#setting = setting;
    this.#group = group;
    this.#edges = edges;
    this.#chance = setting.world.chance.stream("edge nemesis");
  }

  start(): void {
    const { world, profile, strokes } = this.#setting;
    world.after(this.#chance.around(profile.edges.strokeMs), () => {
      const { all } = this.#edges;
      if (world.isCalm) return;
      for (const edge of all) edge.inspect();
      const luck = strokes.next("e");
      if (luck !== null && all.length > 0) this.#strike(luck.pick(all), luck);
      this.start();
    });
  }

  #strike(edge: EdgeLife, luck: Chance): void {
    const { beatMs } = edge.cluster.ports.limits.feed;
    const what = luck.unit();
    if (what < 0.12) this.#kill(edge, luck);
    else if (what < 0.17) this.#stop(edge);
    else if (what < 0.27) this.#pause(edge, luck.between(0, 8) * beatMs);
    else if (what < 0.37) this.#pauseUntilForgotten(edge, beatMs, luck);
    else if (what < 0.4) edge.setClock(wrongClock(luck));
    else if (what < 0.6) this.#slowDown(edge, luck.between(2, 20) * beatMs);
    else if (edge.node !== null) return;
    else if (what < 0.8) this.#reset(edge);
    else if (what < 0.9) this.#silence(edge, luck);
    else this.#cutOff(edge, luck.between(0.1, 1.3) * FORGOTTEN_BEATS * beatMs);
  }

  #kill(edge: EdgeLife, luck: Chance): void {
    this.#setting.world.fault(edge.node === null ? "edge dies" : "worker dies");
    this.#edges.end(edge, edge.node === null && luck.of(0.5));
  }

  #stop(edge: EdgeLife): void {
    if (!edge.isServing) return;
    this.#setting.world.fault("edge stops cleanly");
    this.#edges.stop(edge);
  }

  #pause({ id, scope }: EdgeLife, ms: number): void {
    const { world } = this.#setting;
    world.fault("edge pauses");
    world.tell(id, `stands still for ${Math.round(ms)} ms`);
    scope.pausedUntilMs = Math.max(scope.pausedUntilMs, world.nowMs + ms);
  }

  #pauseUntilForgotten(edge: EdgeLife, beatMs: number, luck: Chance): void {
    const { world, history } = this.#setting;
    this.#pause(edge, 2 * FORGOTTEN_BEATS * beatMs);
    const look = (): void => {
      if (edge.scope.pausedUntilMs <= world.nowMs) return;
      if (history.edges.admitted.has(edge.id)) world.after(luck.around(beatMs), look);
      else world.wake(edge.scope);
    };
    look();
  }

  #slowDown({ id, link }: EdgeLife, ms: number): void {
    const { world } = this.#setting;
    if (link === null) return;
    world.fault("link of an edge slow");
    world.tell(id, `its link is slow for ${Math.round(ms)} ms`);
    link.slowUntilMs = world.nowMs + ms;
  }

  #reset({ id, link }: EdgeLife): void {
    const { world } = this.#setting;
    if (link === null) return;
    world.fault("link of an edge reset");
    world.tell(id, "its link is reset");
    link.reset();
  }

  #silence({ id, link }: EdgeLife, luck: Chance): void {
    const { world } = this.#setting;
    if (link === null) return;
    const way = luck.pick(["up", "down", "both ways"] as const);
    world.fault("link of an edge silent");
    world.tell(id, `its link falls silent: ${way}`);
    link.atEdge.isMute ||= way !== "down";
    link.atMember.isMute ||= way !== "up";
  }

  #cutOff({ id }: EdgeLife, ms: number): void {
    const { world, network } = this.#setting;
    const { nodes } = this.#group;
    world.fault("edge cut off from all members");
    world.tell("net", `cuts off ${id} for ${Math.round(ms)} ms`);
    network.isolate(id, nodes);
    world.after(ms, () => {
      for (const node of nodes) {
        network.mend(id, node.id);
        network.mend(node.id, id);
      }
    });
  }
}
