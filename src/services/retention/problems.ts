/**
 * Pure functions that build the retention section of GET /overview: a table of the retention rules, and
 * warnings about full size limits and lost messages.
 */

import { formatBytes, formatSpan } from "../../../common/format.ts";
import type { OverviewProblem, RuleRow } from "../overview/base/report.ts";
import { RULE_STATES } from "../overview/base/report.ts";
import { HOUR_MS, problem, whole } from "../overview/health/problems.ts";
import type { PostponedRemoval, RuleView } from "./control.ts";
import type { EarlyTopic } from "./maintenance.ts";
import { type Overbooked, POSTPONED_REMEDY, postponedText } from "./rule-advice.ts";

/**
 * The maximum number of retention rules that GET /overview warns about, since a cluster may have a rule per
 * tenant. Its table still shows the state of every rule.
 */
const RULES_NAMED_MAX = 10;
const MORE_BYTES = "Give the rule more bytes with `jangada retention set`";

function worstFirst(views: readonly RuleView[]): RuleView[] {
  return views.toSorted((a, b) => RULE_STATES.indexOf(b.state) - RULE_STATES.indexOf(a.state));
}

export function ruleRows(views: readonly RuleView[]): RuleRow[] {
  return worstFirst(views).map(
    ({ rule: { filter, ageMs = null, bytes = null, last = null, whenFull }, ...figures }) => ({
      filter,
      ageMs: Number.isFinite(ageMs) ? ageMs : null,
      bytes,
      last,
      whenFull,
      ...figures,
    }),
  );
}

/**
 * Returns warnings for up to `RULES_NAMED_MAX` retention rules that have reached their size limit or are
 * approaching it, worst first. Rules without a size limit are skipped. Their messages count against the
 * node-wide `--retention-bytes`, which is reported elsewhere.
 */
export function ruleProblems(
  views: readonly RuleView[],
  evictedTopics: (rule: RuleView["rule"]) => readonly string[] = () => [],
): OverviewProblem[] {
  const troubled = views.filter(({ rule, state }) => state !== "ok" && rule.bytes !== undefined);
  return worstFirst(troubled)
    .slice(0, RULES_NAMED_MAX)
    .map((view) => problemOf(view, evictedTopics(view.rule)));
}

function problemOf(
  { rule, state, usedBytes, reachMs, budgetReachMs }: RuleView,
  evicted: readonly string[],
): OverviewProblem {
  const { filter: subject, ageMs = Number.POSITIVE_INFINITY, bytes = 0, whenFull } = rule;
  const budget = `The budget of the retention rule ${subject}`;
  const asked = Number.isFinite(ageMs) ? ` instead of ${formatSpan(ageMs)}` : "";
  const remedy = `${MORE_BYTES}, shorten its age, or delete some of its topics (\`jangada topics ls --sort bytes\`).`;
  if (state === "refusing") {
    const cause = `${budget} (${formatBytes(bytes)}) is full, so new messages to its topics are refused.`;
    return problem("rule_refusing", true, { subject, cause, remedy });
  }
  if (state === "cut_short") {
    const cause = `${budget} (${formatBytes(bytes)}) removed messages early in the last hour.`;
    return problem("rule_cut_short", true, { subject, topics: [...evicted], cause, remedy });
  }
  const leftMs = Math.max(0, (budgetReachMs ?? 0) - (reachMs ?? 0));
  const then =
    whenFull === "refuse"
      ? "refuse new messages"
      : `reach back only ${formatSpan(budgetReachMs ?? 0)}${asked}`;
  const cause = `${budget} has ${formatBytes(usedBytes)} of ${formatBytes(bytes)} in use. At the rate so far it will be full in ${formatSpan(leftMs)}, and then ${then}.`;
  return problem("rule_filling", false, { subject, cause, remedy });
}

export function postponedProblem(node: string, removal: PostponedRemoval): OverviewProblem {
  const cause = postponedText(`Node ${node}`, removal);
  return problem("removal_postponed", true, { node, cause, remedy: POSTPONED_REMEDY });
}

export function overbookedProblem({ node, neededBytes, capacityBytes }: Overbooked): OverviewProblem {
  return problem("budgets_exceed_disk", false, {
    node,
    cause: `The budgets of the retention rules and \`--retention-bytes\` add up to ${formatBytes(neededBytes)}, but the disk of node ${node} has space for ${formatBytes(capacityBytes)}.`,
    remedy:
      "Lower the budgets (`jangada retention ls`) or enlarge the disk, because a full disk refuses all publishes.",
  });
}

/**
 * Yields warnings if, in the last hour, the node removed messages early to stay within `--retention-bytes`,
 * or removed messages that subscribers had not received. The text omits topic names, because the viewer may
 * not be allowed to see them.
 */
export function* removalProblems(
  node: string,
  { latest, lost, nowMs }: { latest: readonly EarlyTopic[]; lost: number; nowMs: number },
): Iterable<OverviewProblem> {
  const recent = latest.filter(({ atMs }) => nowMs - atMs < HOUR_MS);
  const own = recent.filter(({ isProtected }) => isProtected);
  const which =
    own.length > 0 ? "messages within their topics' own retention or rule" : "its oldest messages";
  if (recent.length > 0)
    yield problem("removed_early", own.length > 0, {
      node,
      topics: (own.length > 0 ? own : recent).map(({ topic }) => topic),
      cause: `In the last hour node ${node} reached its size limit and removed ${which}.`,
      remedy:
        "Enlarge the disk or raise `--retention-bytes`, give topics a budget (`jangada retention set`), or shorten the retention of large topics (`jangada topics ls --sort bytes`).",
    });
  if (lost > 0)
    yield problem("messages_lost", true, {
      node,
      cause: `In the last hour node ${node} removed up to ${whole(lost)} messages that sessions, shared subscriptions or consumers still needed.`,
      remedy:
        "Raise `--session-backlog-bytes`, or remove unused sessions (`jangada sessions ls --sort lag`) and consumers (`jangada consumer ls`).",
    });
}
