/** Helpers that build commands to set and remove retention rules. */
import type { RetentionChange, RetentionRule } from "../../../src/state-machine/command.ts";

export const FOREVER = Number.POSITIVE_INFINITY;

export function setRule(filter: string, limits: Partial<RetentionRule> = { ageMs: 1_000 }): RetentionChange {
  return { kind: "set-retention", rule: { filter, whenFull: "drop", ...limits } };
}

export function removeRule(filter: string): RetentionChange {
  return { kind: "remove-retention", filter };
}
