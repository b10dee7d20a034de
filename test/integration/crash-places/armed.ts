/** Helps to start node.ts, a test program that kills itself at a chosen place in the code (a crash point), and to parse its output. */
import { withVariables } from "../../../load/campaigns/faults/tool-testbed.ts";
import { sourceFile } from "../../../load/lib/paths.ts";

/** Says when a node must kill itself: on reaching the place in the code named `point` for the `ordinal`-th time. */
export interface Aim {
  readonly point: string;
  readonly ordinal: number;
}

export const program = (): string => sourceFile("test", "integration", "crash-places", "node.ts");

/** Returns the command prefix that tells a node where to crash. The prefix is empty if `aim` is null. */
export function launcherOf(aim: Aim | null): readonly string[] {
  return aim === null ? [] : withVariables({ CRASH_AT: `${aim.ordinal} ${aim.point}` });
}

const PASSED = "passed: ";
const CRASHED = "crashed: ";

/** Returns the name from a `passed: NAME` line, which a node prints on first reaching that crash point. Other lines give null. */
export function passedIn(line: string): string | null {
  return line.startsWith(PASSED) ? line.slice(PASSED.length) : null;
}

export function isCrash(line: string): boolean {
  return line.startsWith(CRASHED);
}
