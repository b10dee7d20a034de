/** Pure functions that find out whether an alarm rule's alarms reach anyone. */
import type { AlarmRule, Consumer } from "../../../js/src/wire.ts";
import { covers, overlaps } from "../permissions.ts";

export const ALL_ALARMS = "$alarms/#";

export type RuleScope = Pick<AlarmRule, "name" | "filter">;

/** Returns whether a consumer is a webhook that sends alarms, or that sends to a notification service. */
export const isNotification = ({ to, link, preset, filters }: Consumer): boolean =>
  to !== null &&
  link === undefined &&
  (preset !== undefined || filters.some((filter) => overlaps(filter, ALL_ALARMS)));

/** Returns whether a webhook has had an error, and has messages that are not delivered. */
export const isFailing = ({ lastError, open, dead }: Consumer): boolean =>
  lastError !== null && open + dead > 0;

export interface Coverage {
  /** Whether a working notification gets all alarms of the rule. */
  readonly isCovered: boolean;
  /** Names the working notifications, or says why there is none. */
  readonly text: string;
}

export function coverageOf(rule: RuleScope, notifications: readonly Consumer[]): Coverage {
  const alarms = `$alarms/${rule.name}/${rule.filter}`;
  const working: string[] = [];
  const reasons: string[] = [];
  for (const webhook of notifications) {
    const { name, state } = webhook;
    const filters = webhook.filters.filter((filter) => overlaps(filter, alarms));
    if (filters.length === 0) continue;
    if (state !== "active") reasons.push(`${name} is ${state}`);
    else if (isFailing(webhook)) reasons.push(`${name} has failed to deliver messages`);
    else if (filters.some((filter) => covers(filter, alarms))) working.push(name);
    else reasons.push(`${name} gets only some of its alarms`);
  }
  if (working.length > 0) return { isCovered: true, text: `Its alarms are sent to ${working.join(", ")}.` };
  return {
    isCovered: false,
    text:
      reasons.length > 0
        ? `No working notification covers this rule: ${reasons.join(", ")}.`
        : "No notification is set up for this rule, so nobody will be told.",
  };
}
