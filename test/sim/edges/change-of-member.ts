/**
 * Checks that an edge keeps its clients when it switches to another member. After the fault phase, a client connects to
 * an edge, and the edge then loses the connection to its member. The client is watched for long enough that the leader
 * would have dropped the edge if the switch had failed.
 */

import { Guest } from "../idle-periods/guest.ts";
import type { Group } from "../nodes/group.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";
import type { EdgeLife } from "./edge-life.ts";

const TOPIC = "keep/a";
const PATIENCE_MS = 10_000;
/** How long the client is watched, in heartbeats. The leader would drop a silent edge after 13 heartbeats. */
const WATCHED_BEATS = 16;

export async function changesMember(setting: Setting, group: Group, edge: EdgeLife): Promise<void> {
  const { world, history } = setting;
  const chance = world.chance.stream("change of member");
  const visitor = new Guest(world, chance, edge, { clientId: "visitor" });
  visitor.subscribe(TOPIC);
  // Go on only if the subscription is granted. A full command queue, or permissions that are not set up yet, may refuse it.
  if (await visitor.hears("suback")) {
    const { incarnation } = edge;
    const how = takeMember(setting, group, edge, chance);
    world.tell(edge.id, `loses its member: ${how}`);
    await world.runUntil(world.nowMs + WATCHED_BEATS * edge.cluster.ports.limits.feed.beatMs);
    const stays = !visitor.isSentAway && history.edges.admitted.get(edge.id) === incarnation;
    world.check(stays, () => `a client of ${edge.id} does not stay connected when ${how}`);
    await world.runUntil(world.nowMs + PATIENCE_MS, () => edge.broker.readiness().ready);
    visitor.publish(TOPIC, "visit-1");
    world.check(await visitor.hears("visit-1"), () => `a client of ${edge.id} is not served after ${how}`);
    world.counts["clients kept through a change of member"] += 1;
  }
  visitor.connection.end();
}

function takeMember({ history, profile }: Setting, group: Group, { link }: EdgeLife, chance: Chance): string {
  const member = group.nodes.find(({ life }) => life === link?.atMember.process);
  if (link === null || member === undefined) return "it has none";
  // Crash the member only if the edge can switch to another. An edge knows only the addresses of the founding members.
  if (history.voters.size >= 3 && chance.of(0.6) && profile.voters.length >= 3) {
    member.crash("under its edge");
    return "its member dies";
  }
  if (chance.of(0.5)) {
    link.reset();
    return "its link is reset";
  }
  link.atEdge.isMute = true;
  link.atMember.isMute = true;
  return "its link falls silent";
}
