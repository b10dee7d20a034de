/** Decides whether a problem in the overview points to the faulty member or to a healthy one. */

import type { Problem } from "../health/diagnosis.ts";

/** The warnings that a busy test machine causes at any member. They are true, so they blame nobody, but they do not identify a fault either. */
const LOAD_KINDS: ReadonlySet<string> = new Set(["busy", "overloaded", "disk_slow"]);

/** Returns the ids of the members that a problem is about. A problem of a link is about both of its ends. */
function membersOf({ kind, node, subject }: Problem): string[] {
  if (node === null) return [];
  return kind.startsWith("link_") ? [node, subject] : [node];
}

/** Returns a short name for a problem, such as `link_broken(1 3)`. */
export function labelOf(problem: Problem): string {
  const members = membersOf(problem);
  return members.length === 0 ? problem.kind : `${problem.kind}(${members.join(" ")})`;
}

/** Returns whether a problem names the faulty member. A warning about load counts only if the fault `causesLoad`. */
export function namesVictim(problem: Problem, victim: number, causesLoad: boolean): boolean {
  return membersOf(problem).includes(String(victim)) && (causesLoad || !LOAD_KINDS.has(problem.kind));
}

/** Returns whether a problem is about healthy members only. */
export function blamesHealthy(problem: Problem, victim: number): boolean {
  const members = membersOf(problem);
  const isAboutLoad = LOAD_KINDS.has(problem.kind) && problem.severity === "warning";
  return members.length > 0 && !members.includes(String(victim)) && !isAboutLoad;
}

/** Returns the ids of the healthy members that a remedy, or the output of `doctor`, advises removing. */
export function healthyToRemove(advice: string, victim: number): string[] {
  const ids = [...advice.matchAll(/cluster remove (\d+)/g)].map(([, id = ""]) => id);
  return ids.filter((id) => id !== String(victim));
}
