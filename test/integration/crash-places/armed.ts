/** Helpers that start the self-killing node (node.ts) and parse the crash points that it prints. */
import { withVariables } from "../../../load/campaigns/faults/tool-testbed.js";
import { builtFile } from "../../../load/lib/paths.js";

/** Where a node must crash: when it reaches the crash point `point` for the `ordinal`-th time since it started. */
export interface Aim {
  readonly point: string;
  readonly ordinal: number;
}

export const program = (): string => builtFile("test", "integration", "crash-places", "node.js");

/** Returns a launcher that sets the crash point, or none if `aim` is null. */
export function launcherOf(aim: Aim | null): readonly string[] {
  return aim === null ? [] : withVariables({ CRASH_AT: `${aim.ordinal} ${aim.point}` });
}

const PASSED = "passed: ";
const CRASHED = "crashed: ";

/** Parses the line that a node without a crash target prints when it first reaches a point. Returns null for other lines. */
export function passedIn(line: string): string | null {
  return line.startsWith(PASSED) ? line.slice(PASSED.length) : null;
}

export function isCrash(line: string): boolean {
  return line.startsWith(CRASHED);
}
