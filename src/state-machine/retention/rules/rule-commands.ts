/** Applies the commands that set and remove retention rules. */

import { limits } from "../../../base/limits/limits.ts";
import { isImportedTopic } from "../../../base/topic-names/imported-topic.ts";
import {
  ALARMS_PREFIX,
  CLIENTS_PREFIX,
  DEAD_PREFIX,
  isTopicFilter,
} from "../../../base/topic-names/topic-name.ts";
import { type CommandResult, DONE } from "../../effects.ts";
import type { State } from "../../state.ts";
import type { Topics } from "../../topics/topics.ts";
import type { MeasureBudgetsCommand, RetentionChange, RetentionRule } from "../commands.ts";
import { IMPORT_RULE, keepsEverything, SET_IMPORT_BUDGET } from "../import-budget.ts";
import type { RetentionRules } from "../retention-rules.ts";

const STORED_PREFIXES = [ALARMS_PREFIX, DEAD_PREFIX, CLIENTS_PREFIX, "$SYS/"];
const ONLY_IMPORT_BUDGET = `imported readings are kept until \`jangada import rm\` removes them; to change their budget, run ${SET_IMPORT_BUDGET}`;

/** Validates a change to the retention rules, and returns the result that applying it would have. */
export function checkRetentionChange(
  {
    retention,
    topics,
  }: {
    readonly retention: Pick<RetentionRules, "get" | "size">;
    readonly topics: Pick<Topics, "all">;
  },
  change: RetentionChange,
): CommandResult {
  const { filter } = change.kind === "set-retention" ? change.rule : change;
  if (!isTopicFilter(filter)) return { kind: "failed", code: "invalid_filter" };
  const isKnown = retention.get(filter) !== undefined;
  if (change.kind === "remove-retention") {
    if (!isKnown) return { kind: "failed", code: "rule_not_found" };
    const isNeeded =
      filter === IMPORT_RULE.filter && [...topics.all()].some(({ name }) => isImportedTopic(name));
    return isNeeded ? { kind: "failed", code: "invalid_request", detail: ONLY_IMPORT_BUDGET } : DONE;
  }
  const detail = faultOf(change.rule);
  if (detail !== null) return { kind: "failed", code: "invalid_request", detail };
  return isKnown || retention.size < limits.retentionRulesMax
    ? DONE
    : { kind: "failed", code: "too_many_rules" };
}

function faultOf(rule: RetentionRule): string | null {
  const { filter, ageMs, bytes, last, whenFull } = rule;
  if (whenFull === "refuse" && bytes === undefined)
    return "a rule can refuse messages only when its budget is full; give it bytes too";
  if ((ageMs ?? bytes ?? last) === undefined) return "a rule needs at least one of age, bytes and last";
  if (ageMs === 0 || bytes === 0 || last === 0)
    return "age, bytes and last must be above 0; leave one out for no such limit";
  if (!filter.startsWith("$")) return null;
  if (filter === IMPORT_RULE.filter) return keepsEverything(rule) ? null : ONLY_IMPORT_BUDGET;
  if (!STORED_PREFIXES.some((prefix) => filter.startsWith(prefix)))
    return `no stored topic can match this filter; those with a $ begin with one of ${STORED_PREFIXES.join(", ")}`;
  return whenFull === "refuse"
    ? "the cluster writes the topics under $ itself, so a rule cannot refuse their messages; let it drop the oldest"
    : null;
}

export function applyChange(state: State, change: RetentionChange): CommandResult {
  const result = checkRetentionChange(state, change);
  if (result.kind === "failed") return result;
  if (change.kind === "set-retention") state.retention.set(change.rule, () => state.takeSource());
  else state.retention.remove(change.filter);
  return DONE;
}

export function applyMeasure({ retention }: State, { uses }: MeasureBudgetsCommand): CommandResult {
  for (const use of uses) retention.measured(use);
  return DONE;
}
