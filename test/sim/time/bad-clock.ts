/** Injects errors into a member's wall clock and uptime. The monotonic clock stays correct, because the leader measures durations with it. */

import type { SimNode } from "../nodes/sim-node.ts";
import type { Chance } from "../world/chance.ts";
import { wrongClock } from "../world/sim-clock.ts";
import type { World } from "../world/world.ts";
import type { TimeBook } from "./time-book.ts";

/** The sizes of clock jumps: three seconds, which a run can wait out, and one hour, which it cannot. */
const JUMPS_MS = [3_000, 3_600_000];
/** The settings of a gradual clock drift of 8%. Its steps are too small for a node to notice. */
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

/** Makes the wall clock drift in small steps. The drift ends early if the clock is set, or if the next step would make it correct. */
function slew(world: World, time: TimeBook, node: SimNode, stepMs: number, steps: number): void {
  const offsetMs = node.wallOffsetMs + stepMs;
  if (steps === 0 || offsetMs === 0) return;
  node.wallOffsetMs = offsetMs;
  time.wallIs(node.id, offsetMs);
  world.after(SLEW.periodMs, () => {
    if (node.wallOffsetMs === offsetMs) slew(world, time, node, stepMs, steps - 1);
  });
}
