/** Defines the commands that manage retention rules. */

export const WHEN_FULL = ["drop", "refuse"] as const;

/** The retention limits for the topics that match a filter. An omitted limit does not apply. */
export interface RetentionRule {
  readonly filter: string;
  /**
   * How long messages are kept, or `Infinity` for forever. The size limit `bytes` can force messages to be
   * deleted sooner, which is reported to operators as a problem. If no age is set, deleting by size is
   * normally expected and is not reported.
   */
  readonly ageMs?: number | undefined;
  /**
   * The maximum bytes on disk for all topics that match the retention rule, taken together. It is separate
   * from the node's own retention limit.
   */
  readonly bytes?: number | undefined;
  /** The number of most recent messages to keep in each topic. */
  readonly last?: number | undefined;
  /**
   * What happens when the retention rule's topics reach their size limit: the oldest messages are dropped, or
   * new ones are refused.
   */
  readonly whenFull: (typeof WHEN_FULL)[number];
}

/** Adds a retention rule, or entirely replaces the rule with the same filter. */
export interface SetRetentionCommand {
  readonly kind: "set-retention";
  readonly rule: RetentionRule;
}

export interface RemoveRetentionCommand {
  readonly kind: "remove-retention";
  readonly filter: string;
}

/** The disk usage of a retention rule that rejects publishes when its byte budget is full. */
export interface BudgetUse {
  readonly filter: string;
  /**
   * The disk space that the retention rule's topics use: the leader's last measurement, plus an estimate for
   * each message published since.
   */
  readonly usedBytes: number;
  /**
   * A running total of the estimated bytes published to the retention rule's topics. A disk measurement is
   * out of date by the time it is committed, so the growth of this total in the meantime is added to it.
   */
  readonly addedBytes: number;
}

/**
 * Reports the disk usage, on the leader, of the retention rules that reject publishes when their topics reach
 * a size limit. The state machine cannot measure that itself, because sizes on disk differ between members.
 */
export interface MeasureBudgetsCommand {
  readonly kind: "measure-budgets";
  readonly uses: readonly BudgetUse[];
}

export type RetentionChange = SetRetentionCommand | RemoveRetentionCommand;

export type RetentionCommand = RetentionChange | MeasureBudgetsCommand;
