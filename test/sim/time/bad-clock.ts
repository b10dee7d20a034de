/** The faults of one member's clocks. Its monotonic clock stays right, because durations follow it when it leads. */

import type { SimNode } from "../nodes/sim-node.js";
import type { Chance } from "../world/chance.js";
import { wrongClock } from "../world/sim-clock.js";
import type { World } from "../world/world.js";
import type { TimeBook } from "./time-book.js";

/** The jump sizes. A run can wait for a date that moves by seconds, and gives up on one that moves by an hour. */
const JUMPS_MS = [3_000, 3_600_000];
/** A slew of 8%, in steps that are too small for a node to notice. */
const SLEW = { stepMs: 20, periodMs: 250, steps: 150 } as const;

export function breakClock(world: World, time: TimeBook, node: SimNode, luck: Chance): void {
  const fault = luck.pick([
    "step",
    "step",
    "step",
    "wall clock slew",
    "uptime jump",
    "apparent suspension",
  ] as const);
  if (fault === "step") {
    node.setClock(wrongClock(luck));
    return;
  }
  world.fault(fault);
  world.tell(node.id, fault);
  if (fault === "wall clock slew") {
    slew(world, time, node, luck.pick([-SLEW.stepMs, SLEW.stepMs]), SLEW.steps);
    return;
  }
  const jumpMs = luck.pick(JUMPS_MS);
  if (node.clock !== null) node.clock.uptimeOffsetMs += jumpMs;
  if (fault === "apparent suspension") node.setClock(node.wallOffsetMs + jumpMs);
}

/** Slews the wall clock step by step. It ends early when the clock is set, or when it would be right again. */
function slew(world: World, time: TimeBook, node: SimNode, stepMs: number, steps: number): void {
  const offsetMs = node.wallOffsetMs + stepMs;
  if (steps === 0 || offsetMs === 0) return;
  node.wallOffsetMs = offsetMs;
  time.wallIs(node.id, offsetMs);
  world.after(SLEW.periodMs, () => {
    if (node.wallOffsetMs === offsetMs) slew(world, time, node, stepMs, steps - 1);
  });
}
