/** Refuses new grants and deny rules that can match nothing, and warns about those that are probably mistakes. */
import { placeholderWarnings } from "../../../base/access/filters.ts";
import { type AccessChange, type AccessGrant, ADMINS, BUILT_IN_GROUPS } from "../../../base/access/model.ts";
import type { AccessRules } from "../../../base/access/rules.ts";
import { whyNoMatch } from "../../../base/access/unmatchable.ts";
import { invalid } from "../../../base/errors.ts";
import { isTopicFilter } from "../../../base/topic-names/topic-name.ts";
import { suggestion } from "../../../config/nearest.ts";
import { describeAccessChange, quoteIfNeeded } from "../access/changes.ts";

type NewRule = AccessGrant & { readonly op: "grant" | "deny" };

const WARNINGS_MAX = 20;
/** The most names among which a similar one is searched, because each comparison takes microseconds. */
const SIMILAR_NAMES_MAX = 1_000;

function isNewRule(change: AccessChange): change is NewRule {
  return change.op === "grant" || change.op === "deny";
}

/** Throws `invalid_request` if the changes add a grant or a deny rule that can never apply. Stored ones may stay. */
export function assertRulesCanMatch(rules: AccessRules, changes: readonly AccessChange[]): void {
  for (const rule of changes.filter(isNewRule)) {
    const why = isTopicFilter(rule.filter) ? whyNoMatch(rule.op, rule) : undefined;
    if (why === undefined) continue;
    const stored = rule.op === "grant" ? rules.grantsTo(rule.to) : rules.denialsTo(rule.to);
    if (!stored.some(({ right, filter }) => right === rule.right && filter === rule.filter))
      throw invalid(`${describeAccessChange(rule).slice(0, 1_000)} can match nothing: ${why}`);
  }
}

/** Returns the ways in which a deny rule does not do what its author probably expects. */
function denyRuleWarnings(rules: AccessRules, { to, filter }: AccessGrant): string[] {
  const warnings: string[] = [];
  const user = rules.user(to);
  if (user?.password && user.groups.includes(ADMINS))
    warnings.push(`a deny rule for ${quoteIfNeeded(to)} has no effect while that user is in ${ADMINS}`);
  if (filter.replaceAll("%%", "").includes("%c"))
    warnings.push(
      "an MQTT client can evade a deny rule with %c by choosing another client id, and for an HTTP client, which has none, the rule denies everything from that level on",
    );
  return warnings;
}

/** Warns about the grants, deny rules and limits for names that no stored or changed user has. */
function unknownNameWarnings(rules: AccessRules, changes: readonly AccessChange[]): string[] {
  const doubtful = new Map<string, AccessChange["op"]>();
  for (const one of changes)
    if (isNewRule(one) || (one.op === "set-limits" && Object.values(one.limits).some((limit) => limit > 0)))
      doubtful.set(one.to, one.op);
  for (const to of doubtful.keys()) if (BUILT_IN_GROUPS.includes(to) || rules.user(to)) doubtful.delete(to);
  if (doubtful.size === 0) return [];
  const known = new Set(rules.adminGroups.values());
  for (const { name, groups = [] } of [...rules.users(), ...changes.filter((one) => one.op === "set-user")])
    for (const one of [name, ...groups]) known.add(one);
  const similar = known.size > SIMILAR_NAMES_MAX ? [] : [...known].filter((one) => one !== ADMINS);
  const unknown = [...doubtful].filter(([to]) => !known.has(to));
  const warnings = unknown.slice(0, WARNINGS_MAX).map(([to, op]) => {
    const missing = to.startsWith("@") ? `no user is in ${to}` : `there is no user ${to}`;
    // A built-in group is never suggested for a deny rule, which would then apply to everyone.
    const candidates = op === "deny" ? similar : [...BUILT_IN_GROUPS, ...similar];
    return `${missing} yet; until you add one, this counts only for tokens, certificates and responses of a login service with that name${suggestion(to, candidates)}`;
  });
  const more = unknown.length - warnings.length;
  return more > 0 ? [...warnings, `${more} more names are unknown`] : warnings;
}

/**
 * Returns the `warnings` field of a response: `others`, and the warnings about new grants, deny rules and limits
 * that are valid but probably unintended. The field is absent if there are none.
 */
export function warningsOf(
  rules: AccessRules,
  changes: readonly AccessChange[],
  others: readonly string[] = [],
): { warnings?: string[] } {
  const added = changes.filter(isNewRule);
  const ofDenyRules = new Set(
    added.flatMap((one) => (one.op === "deny" ? denyRuleWarnings(rules, one) : [])),
  );
  const warnings = [
    ...others,
    ...placeholderWarnings(added.map(({ filter }) => filter)),
    ...[...ofDenyRules].slice(0, WARNINGS_MAX),
    ...unknownNameWarnings(rules, changes),
  ];
  return warnings.length === 0 ? {} : { warnings };
}
