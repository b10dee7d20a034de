/**
 * Pure functions that evaluate a retention rule from its statistics and produce warnings about a rule change.
 */

import { formatBytes, formatNumber, formatSpan, quoted } from "../../../common/format.ts";
import { AUTOMATIC, FOREVER } from "../../base/limits/limits.ts";
import type { RetentionRule } from "../../state-machine/command.ts";
import type { RetentionRuleStats } from "../../store/retention-store.ts";
import type { PostponedRemoval, RetentionControl, RuleView } from "./control.ts";

/**
 * The fraction of a retention rule's size limit that must be in use before the node warns that the limit will
 * be reached. An earlier forecast would overestimate growth, because much of the data would be recent and not
 * yet compressed.
 */
const FORECAST_FROM = 0.5;
/**
 * Operators are warned when a retention rule's topics use this fraction of the rule's size limit. This fixed
 * threshold is for rules whose final disk usage cannot be forecast, such as a rule without an age limit.
 */
const NEARLY_FULL = 0.8;
/**
 * How old the oldest message under a retention rule must be before the publish rate is estimated from the
 * stored messages. A shorter sample would be unreliable.
 */
const RATE_SPAN_MS_MIN = 60_000;

export interface RuleFacts {
  readonly figures: RetentionRuleStats | undefined;
  readonly nowMs: number;
  readonly isRefusing: boolean;
  readonly isCutShort: boolean;
}

/**
 * A member whose disk is smaller than what retention allows it to store: the size limits of all retention
 * rules, plus `--retention-bytes`.
 */
export interface Overbooked {
  readonly node: string;
  readonly neededBytes: number;
  readonly capacityBytes: number;
}

/** How many existing topics are affected, and in which way, when a retention rule is set or removed. */
export interface Matched {
  /**
   * The number of topics that the changed retention rule governs, because no more specific rule matches them.
   */
  ruled: number;
  withOwn: number;
  /** The number of topics that match the changed retention rule but are governed by a more specific one. */
  overridden: number;
  /**
   * The number of topics that could start losing messages after a retention rule is changed. At the size
   * limit, their old rule rejected new publishes. After the change, their oldest messages would be dropped
   * instead.
   */
  exposed: number;
  /**
   * The number of topics that fall back to the node's default retention after a retention rule is changed,
   * because no rule matches them and they have no age limit of their own.
   */
  unruled: number;
}

/**
 * Returns whether a retention rule sets anything besides a size limit: an age, a message count, or rejecting
 * publishes when full. A rule with only a size limit is meant to fill up and drop old messages, so that needs
 * no warning.
 */
export function asksForMore({ ageMs, last, whenFull }: RetentionRule): boolean {
  return ageMs !== undefined || last !== undefined || whenFull === "refuse";
}

export function viewOf(rule: RetentionRule, { figures, nowMs, isRefusing, isCutShort }: RuleFacts): RuleView {
  const { topics = 0, messages = 0, diskBytes: usedBytes = 0, oldestMs = nowMs } = figures ?? {};
  const { ageMs = Number.POSITIVE_INFINITY, bytes = Number.POSITIVE_INFINITY, last } = rule;
  const reachMs = messages === 0 ? null : Math.max(0, Math.round(nowMs - oldestMs));
  const usedRatio = usedBytes / bytes;
  const budgetReachMs =
    reachMs === null || usedRatio === 0
      ? null
      : Math.min(Math.round(reachMs / usedRatio), Number.MAX_SAFE_INTEGER);
  const isHigh = usedRatio >= (Number.isFinite(ageMs) && last === undefined ? FORECAST_FROM : NEARLY_FULL);
  const isFilling = asksForMore(rule) && isHigh && (budgetReachMs ?? ageMs) < ageMs;
  const state = isRefusing ? "refusing" : isCutShort ? "cut_short" : isFilling ? "filling" : "ok";
  return { rule, state, topics, messages, usedBytes, reachMs, budgetReachMs };
}

export function* limitWarnings(
  { rule, state, usedBytes, reachMs, budgetReachMs }: RuleView,
  { defaults, exceedsNode }: Pick<RetentionControl, "defaults"> & { readonly exceedsNode: boolean },
): Iterable<string> {
  const { ageMs = 0, bytes, last, whenFull } = rule;
  const hasRate = state === "filling" || (last === undefined && (reachMs ?? 0) >= RATE_SPAN_MS_MIN);
  if (bytes === undefined) {
    if (defaults.isAutomatic && exceedsNode)
      yield "Topics with a rule already fill the disk, so they lose their oldest messages. Enlarge the disk, or keep less.";
    else if (!defaults.isAutomatic && (ageMs > defaults.ageMs || exceedsNode))
      yield `The rule has no bytes, so its topics share --retention-bytes (${formatBytes(defaults.bytes)}) with others and ${exceedsNode ? "already" : "may"} lose messages early. Give it bytes of its own.`;
  } else if (whenFull === "refuse" && usedBytes >= bytes)
    yield `Its topics already take ${formatBytes(usedBytes)}, so their new messages will be refused. Give the rule more bytes.`;
  else if (ageMs === Number.POSITIVE_INFINITY) {
    if (whenFull === "drop")
      yield `The age is forever, but the oldest messages are removed once they take ${formatBytes(bytes)}. To keep them all, let the rule refuse when it is full.`;
  } else if (hasRate && budgetReachMs !== null && budgetReachMs < ageMs)
    yield `At the rate and the size on disk so far, ${formatBytes(bytes)} holds about ${formatSpan(budgetReachMs)} of the ${formatSpan(ageMs)}. Give ${quoted(rule.filter)} more bytes, or a shorter age.`;
}

export function* topicWarnings(
  { withOwn, overridden, exposed, unruled }: Matched,
  { ageMs, bytes }: RetentionControl["defaults"],
): Iterable<string> {
  const topics = (count: number): string => `${formatNumber(count)} ${count === 1 ? "topic" : "topics"}`;
  const why = "`jangada retention why TOPIC` shows what holds.";
  if (withOwn > 0) yield `For ${topics(withOwn)}, the topic's own retention comes before this rule. ${why}`;
  if (overridden > 0) yield `For ${topics(overridden)}, a more specific rule holds instead. ${why}`;
  if (exposed > 0)
    yield `${topics(exposed)} will leave a rule that refuses when it is full, and can then lose messages. ${why}`;
  const age = Number.isFinite(ageMs) ? `${formatSpan(ageMs)} and ` : "";
  if (unruled > 0)
    yield `${topics(unruled)} will have the node's retention of ${age}${formatBytes(bytes)} in all. To keep more, set another rule first.`;
}

export function diskWarning({ node, neededBytes, capacityBytes }: Overbooked): string {
  return `All budgets and --retention-bytes add up to ${formatBytes(neededBytes)}, but the disk of node ${node} has space for ${formatBytes(capacityBytes)}, and a full disk refuses all publishes. Lower them, or enlarge the disk.`;
}

/** Formats a value of `--retention-age`. */
export function formatAge(ageMs: number): string {
  return ageMs === FOREVER ? "forever" : formatSpan(ageMs);
}

/** Formats a value of `--retention-bytes` or `--session-backlog-bytes`. */
export function formatSize(bytes: number): string {
  return bytes === AUTOMATIC ? "auto" : formatBytes(bytes);
}

export const POSTPONED_REMEDY =
  "If that is a mistake, correct the setting or the clock, and the messages stay. To remove them now, run `jangada retention apply`.";

export function postponedText(subject: string, { messages, bytes, leftMs, cause }: PostponedRemoval): string {
  const lost = `${formatNumber(messages)} ${messages === 1 ? "message" : "messages"} (${formatBytes(bytes)})`;
  return `${subject} will remove ${lost} after running for another ${formatSpan(leftMs)}, or sooner if it needs the disk space: ${cause}.`;
}
