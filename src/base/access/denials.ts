/** Turns deny rules into the topic filters that they deny to one client. */
import { ALARMS_PREFIX, DEAD_PREFIX, isTopicFilter } from "../topic-names/topic-name.ts";
import { expand, fillIn } from "./filters.ts";
import type { AccessGrant } from "./model.ts";

/** A deny rule as it applies to one client. */
export interface Denial {
  readonly rule: AccessGrant;
  readonly filters: readonly string[];
}

/** Matches the filters whose messages can be neither watched by an alarm nor copied into other dead letters. */
const NEVER_COPIED = /^\$(?:SYS|dead)(?:\/|$)/;

export function denialOf(rule: AccessGrant, user: string, clientId: string): Denial {
  const filters = deniedFilters(rule.filter, user, clientId);
  return { rule, filters: rule.right === "read" ? filters.flatMap(withCopies) : filters };
}

/**
 * Fills in the placeholders of a deny rule. Where a grant would be skipped, the rule instead denies
 * everything from the level of the unusable placeholder on: `devices/%u/key` becomes `devices/#` for the user
 * `a/b`.
 */
function deniedFilters(filter: string, user: string, clientId: string): string[] {
  const expanded = expand(filter, user, clientId);
  if (expanded !== null) return [expanded];
  const levels = filter.split("/");
  let prefix = "";
  for (const last of levels.keys()) {
    const usable = expand(levels.slice(0, last + 1).join("/"), user, clientId);
    // An empty first level is not a valid filter by itself, but is a valid prefix.
    if (usable === null && levels[last] !== "") break;
    prefix = `${usable ?? ""}/`;
  }
  // A name can make the filter begin with `$`, and `#` does not match such topics.
  const reserved = `${fillIn(filter, user, clientId).split("/")[0]}/#`;
  return prefix === "" && reserved.startsWith("$") && isTopicFilter(reserved)
    ? ["#", reserved]
    : [`${prefix}#`];
}

/**
 * Adds the topics into which the broker copies a denied topic's messages or values. An alarm's topic ends in
 * the name of the watched one. Dead letters can come from any topic, so all of them are denied.
 */
function withCopies(filter: string): string[] {
  return NEVER_COPIED.test(filter) ? [filter] : [filter, `${ALARMS_PREFIX}+/${filter}`, `${DEAD_PREFIX}#`];
}
