/**
 * Determines which topics have their disk usage added together when retention checks a disk limit. Each such
 * set of topics is represented by exactly one `RetentionAccount` object, which can therefore be used as a map
 * key.
 */
import type { RetentionRule } from "../../../state-machine/command.ts";
import type { TopicLimits } from "../../retention-store.ts";

/**
 * A set of topics whose disk usage retention adds up. The topics share the same retention rule, or have none,
 * and have the same priority in eviction (`isProtected`).
 */
export interface RetentionAccount {
  readonly rule: RetentionRule | undefined;
  readonly isProtected: boolean;
}

/**
 * The classes into which topics are divided when old messages must be evicted to free disk space:
 * - "ordinary": topics without retention settings, which lose messages first at the node's disk limit.
 * - "protected": topics with configured retention, which share that limit but lose messages last.
 * - "budgeted": topics whose retention rule has its own disk limit, which applies instead of the node's.
 */
export const TIERS = ["protected", "budgeted", "ordinary"] as const;
export type Tier = (typeof TIERS)[number];

/**
 * The fraction of a disk limit that is guaranteed to the topics whose messages are evicted first. Without it,
 * higher-priority topics could take all the space, and subscribers of the other topics would have no history
 * to resume from.
 */
const ORDINARY_RATIO_MIN = 1 / 10;

export const ORDINARY: RetentionAccount = { rule: undefined, isProtected: false };
const PROTECTED: RetentionAccount = { rule: undefined, isProtected: true };
const OF_RULES = new WeakMap<RetentionRule, readonly [RetentionAccount, RetentionAccount]>();

export function accountOf({
  rule,
  isProtected,
}: Pick<TopicLimits, "rule" | "isProtected">): RetentionAccount {
  if (rule === undefined) return isProtected ? PROTECTED : ORDINARY;
  let pair = OF_RULES.get(rule);
  if (pair === undefined) {
    pair = [
      { rule, isProtected: false },
      { rule, isProtected: true },
    ];
    OF_RULES.set(rule, pair);
  }
  return pair[isProtected ? 1 : 0];
}

export function isBudgeted(
  account: RetentionAccount,
): account is RetentionAccount & { readonly rule: { readonly bytes: number } } {
  return account.rule?.bytes !== undefined;
}

export function tierOf(account: RetentionAccount): Tier {
  return isBudgeted(account) ? "budgeted" : account.isProtected ? "protected" : "ordinary";
}

export function ordinaryCapacity(bytesMax: number, protectedBytes: number): number {
  return Math.max(bytesMax - protectedBytes, bytesMax * ORDINARY_RATIO_MIN);
}
