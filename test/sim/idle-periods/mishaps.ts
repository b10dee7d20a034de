/** Injects the one fault that ends an idle period. Such a fault may last longer than every timeout, or may not be noticed at all. */

import type { Edges } from "../edges/edges.ts";
import type { Group } from "../nodes/group.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";

export const MISHAPS = ["none", "restart", "outage", "cut", "one-way cut", "freeze"] as const;
export type Mishap = (typeof MISHAPS)[number];

export interface Stage {
  readonly setting: Setting;
  readonly group: Group;
  readonly edges: Edges;
}

/** Injects the fault at the process `place`, and returns its duration in milliseconds. */
export function strike(mishap: Mishap, stage: Stage, place: Life, luck: Chance): number {
  const { world, network, profile } = stage.setting;
  const edge = stage.edges.all.find((it) => it === place);
  // A worker shares its machine with its node.
  const { id } = edge?.node ?? place;
  const ms = luck.between(1_000, 6_000) + luck.pick([0, 1, 2]) * profile.submit.submitTimeoutMs;
  world.tell("lull", `${mishap} at ${place.id}, ${Math.round(ms)} ms at most`);
  switch (mishap) {
    case "none":
      return 0;
    case "restart":
      if (edge !== undefined) stage.edges.end(edge, false);
      stage.group.nodes.find((node) => node.id === id)?.crash("in a lull", "unnoticed restart");
      return 0;
    case "outage":
      return outage(stage, luck.of(0.3) ? place : null, luck);
    case "freeze":
      world.fault("long freeze");
      place.scope.pausedUntilMs = world.nowMs + ms;
      return ms;
    default: {
      const isDeaf = luck.of(0.5);
      world.fault("long cut");
      for (const peer of stage.group.nodes) {
        if (mishap === "cut" || isDeaf) network.cut(peer.id, id);
        if (mishap === "cut" || !isDeaf) network.cut(id, peer.id);
      }
      world.after(ms, () => network.heal());
      return ms;
    }
  }
}

/** Cuts the power of all members, which then restart together or one by one. The `survivor` is only paused, so its clock keeps running. */
function outage({ setting: { world }, group }: Stage, survivor: Life | null, luck: Chance): number {
  const leastMs = luck.pick([0, 500, 5_000, 30_000]);
  let mostMs = 0;
  for (const node of group.standing) {
    if (node.life === survivor) continue;
    const ms = leastMs + (luck.of(0.3) ? luck.between(0, 8_000) : 0);
    mostMs = Math.max(mostMs, ms);
    node.downUntilMs = world.nowMs + ms;
    node.crash("in an outage", "power cut of all nodes", true);
  }
  if (survivor === null) return mostMs;
  mostMs += luck.between(0, 8_000);
  survivor.scope.pausedUntilMs = world.nowMs + mostMs;
  return mostMs;
}
