/** Draws a black hole, and puts it on the links of one member. */
import type { Setting } from "../nodes/setting.ts";
import type { SimNode } from "../nodes/sim-node.ts";
import type { BlackHole } from "../world/black-hole.ts";
import type { Chance } from "../world/chance.ts";
import { machineOf } from "../world/sim-network.ts";

/** The possible size limits. The lower one also drops some of the ordinary clients' writes. */
const BYTES_MAX = [500, 1_400];
/** The leader is chosen more often than the others, because its links carry every write. */
const LEADER_CHANCE = 0.7;

/** Returns the affected node, which is one of `candidates`. The black hole stays until the caller removes it. */
export function openBlackHole(
  { world, network }: Setting,
  candidates: readonly SimNode[],
  chance: Chance,
): SimNode {
  const leader = candidates.find(({ life }) => life?.raft.status().role === "leader");
  const node = leader !== undefined && chance.of(LEADER_CHANCE) ? leader : chance.pick(candidates);
  const hole: BlackHole = {
    machine: machineOf(node.id),
    direction: chance.pick(["inbound", "outbound", "both"] as const),
    bytesMax: chance.pick(BYTES_MAX),
    stalls: chance.of(0.5),
  };
  network.blackHole = hole;
  world.fault(node === leader ? "black hole at a leader" : "black hole at a follower");
  world.tell("net", `passes only small frames: ${JSON.stringify(hole)}`);
  return node;
}
