/**
 * The retention rule for imported readings. Its budget is separate from `--retention-bytes` and rejects
 * imports when it is full, so imported and live readings never evict each other.
 */
import type { RetentionRule } from "./commands.ts";

/** The rule that the first import creates. An administrator can change only its `bytes`. */
export const IMPORT_RULE = {
  filter: "$imported/#",
  ageMs: Number.POSITIVE_INFINITY,
  bytes: 2 * 2 ** 30,
  whenFull: "refuse",
} as const satisfies RetentionRule;

/** The command that changes the budget for imported readings, as error messages quote it. */
export const SET_IMPORT_BUDGET = `\`jangada retention set '${IMPORT_RULE.filter}' --bytes SIZE --when-full refuse\``;

/** Returns whether a retention rule never removes a message. */
export function keepsEverything({ ageMs, last, whenFull }: RetentionRule): boolean {
  return whenFull === "refuse" && !Number.isFinite(ageMs) && last === undefined;
}
